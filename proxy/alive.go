package proxy

// alivePath is where the node reports whether it accepts requests, for load balancers and DNS
// health checks. It is never routed to a service.
const alivePath = "/-/alive"

// aliveResponse returns the response for alivePath. Service health is irrelevant, because a node
// without containers still forwards requests.
func (p *Proxy) aliveResponse(r *routingTable) error {
	if r.table.Unavailable || p.shuttingDown.Load() {
		return errNodeUnavailable
	}
	return errAlive
}
