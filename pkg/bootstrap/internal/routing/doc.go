// Package routing decides what traffic reaches this server. It installs the routes to the top-of-rack
// routers and the firewall, holds the Elastic IPs on lo while the local API server is healthy, assigns
// and announces the addresses of LoadBalancer Services, and owns the plan of the BGP speaker.
package routing
