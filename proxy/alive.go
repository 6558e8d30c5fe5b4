package proxy

// alivePath is the path at which the node itself says whether it takes requests, for load
// balancers and the health checks of DNS. No service has it.
const alivePath = "/-/alive"

// aliveResponse is the answer there. The health of services plays no part: a node without containers
// passes requests on.
func (p *Proxy) aliveResponse(r *routingTable) error {
	if r.table.Away || p.shuttingDown.Load() {
		return errNodeUnavailable
	}
	return errAlive
}
