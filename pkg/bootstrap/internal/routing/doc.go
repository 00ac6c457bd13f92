// Package routing controls which traffic reaches this server. It installs the firewall and the routes
// to the top-of-rack routers, holds the Elastic IPs on lo while the local API server is healthy,
// assigns and announces the addresses of LoadBalancer Services, and configures the BGP speaker.
package routing
