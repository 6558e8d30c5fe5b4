package network

// IsolationGap says what stays open between isolated projects on this node, whether or not there is one yet. It
// returns "" if the node sets firewall rules.
func (n *Network) IsolationGap() string {
	reason := n.withoutRules()
	if reason == "" {
		return ""
	}
	return "node " + n.cfg.NodeID + " " + reason + ", so " + openHostPorts
}
