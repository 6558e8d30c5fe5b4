package setup

import (
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/ssh"
)

// noteDownServices records the services that have no healthy container. They do not stop the run,
// because the upgrade may be what repairs them. One that goes down during the run does.
func (r *runner) noteDownServices() {
	first := r.machines[0]
	if first.status == nil {
		return
	}
	for _, s := range first.status.Services {
		if s.Healthy > 0 || s.Preview {
			continue
		}
		r.down = append(r.down, s.Name)
		if s.Desired > 0 {
			r.progress(first, "warning: service "+ssh.Printable(s.Name)+" has no healthy container; continuing")
		}
	}
}

// isBeyondNode reports whether an impairment is that of another node, of the network, of a certificate or of an
// application. It does not hold up the work on a node, because the run may be what repairs or first reports it.
func isBeyondNode(i api.Impairment, node string) bool {
	isOfOtherNode := i.Node != "" && i.Node != node
	return i.What == api.NetworkImpairment || i.What == "https" || i.OfApplication || isOfOtherNode
}

// warnOfImpairments names the impairments that the run has not waited for.
func (r *runner) warnOfImpairments(m *machine) {
	for _, i := range m.status.Impaired {
		if isBeyondNode(i, m.nodeID()) && cli.NeedsAttention(i) {
			r.progress(m, "warning: "+ssh.Printable(i.Reason)+"; continuing")
		}
	}
	for _, s := range m.status.Services {
		if s.Failing != nil {
			r.progress(m, "warning: service "+ssh.Printable(s.Name+" is failing: "+s.Failing.Reason)+"; continuing")
		}
	}
}

// onlyServicesDown reports whether all that 'orchctl status --check' would report is about the services
// in down, about failing requests, or beyond node. The machine's own orchctl cannot decide that, because it
// may be an older release.
func onlyServicesDown(s api.Status, down []string, node string) bool {
	for _, i := range s.Impaired {
		if isBeyondNode(i, node) {
			continue
		}

		service, _, _ := strings.Cut(i.Subject, "/")
		switch i.What {
		case "restarted", "slow disk":
		case api.ServiceDownImpairment, "service", "dependency":
			if !slices.Contains(down, service) {
				return false
			}
		default:
			return false
		}
	}
	return s.ClusterID != "" && !slices.ContainsFunc(s.Services, func(v api.ServiceStatus) bool {
		return v.Healthy < v.Desired && !v.Preview && !slices.Contains(down, v.Name)
	})
}
