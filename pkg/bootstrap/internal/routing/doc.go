// Package routing controls which traffic reaches this server. It installs the firewall and the routes
// to the top-of-rack routers, assigns and announces the addresses of LoadBalancer Services, and
// configures the BGP speaker.
package routing
