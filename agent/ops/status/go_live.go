package status

import (
	"net/netip"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// faultTolerantNodes is the smallest cluster that keeps its quorum when a node fails.
const faultTolerantNodes = 3

// goLiveNotes names what a cluster in production needs and only its user can supply; see docs/go-live.md. No note has
// a service or a volume as its subject, so scoped users, who could not act on them, get none. dnsName is --dns-name.
func goLiveNotes(v *fsm.State, reports map[string]api.Report, dnsName string) []fsm.CodedNote {
	members := slices.DeleteFunc(slices.Clone(v.Nodes), func(n fsm.Node) bool { return n.Status == fsm.NodeLeft })
	v = v.WithoutPreviews()
	if len(v.Services) == 0 || v.ClusterRestore.Rehearsal || isDevCluster(members) {
		return nil
	}

	notes := repositoryNotes(v, members, reports)
	add := func(code fsm.CauseCode, message string) {
		notes = append(notes, fsm.CodedNote{Code: code, Message: message})
	}

	isHeartbeat := func(t fsm.NotifyTarget) bool { return t.Format == fsm.NotifyHeartbeat }
	getsMessages := func(t fsm.NotifyTarget) bool { return !isHeartbeat(t) }
	if !slices.ContainsFunc(v.Notifications.Targets, getsMessages) {
		add("no-notifications", "no notification target gets the cluster's problems: run 'orchctl notify add'")
	}
	if !slices.ContainsFunc(v.Notifications.Targets, isHeartbeat) {
		add("no-heartbeat", "no heartbeat reveals the loss of all nodes: run 'orchctl notify add --format heartbeat'")
	}

	if dnsName == "" && lacksDomain(v) {
		add("no-domain", "no service has a domain: add 'hosts' to a web service, and run 'orchctl apply'")
	}
	if lacksCertificates(v, reports) {
		add("no-certificate", "no domain has a certificate: unless a load balancer serves HTTPS, run 'orchctl cert auto letsencrypt'")
	}
	if len(members) < faultTolerantNodes {
		add("too-few-nodes", "surviving the loss of a node takes three: run 'orchctl setup USER@NODE USER@NEW…'")
	}

	return notes
}

// isDevCluster reports whether all nodes are on loopback addresses, like those of 'orchctl dev up'.
func isDevCluster(members []fsm.Node) bool {
	return !slices.ContainsFunc(members, func(n fsm.Node) bool {
		addr, _ := netip.ParseAddr(n.Addr) // an invalid address is not loopback
		return !addr.IsLoopback()
	})
}

// repositoryNotes reports a backup repository that is missing, or known to be on a node.
func repositoryNotes(v *fsm.State, members []fsm.Node, reports map[string]api.Report) []fsm.CodedNote {
	if v.BackupRepository == nil {
		if len(v.BackupKeys()) > 0 {
			return nil // plan.BackupNotes has this note, with the names of the volumes
		}
		return fsm.NewNotes("no-repository", nil, "there is no backup repository: run 'orchctl backup init REPOSITORY'")
	}

	for _, n := range members {
		if reports[n.ID].LocalRepository == v.BackupRepository.Location {
			return fsm.NewNotes("repository-on-node", []fsm.Cause{{Node: n.ID}}, "the backup repository is on node "+
				n.ID+": to use one elsewhere, run 'orchctl backup init REPOSITORY --replace'")
		}
	}

	return nil
}

// lacksDomain reports whether the cluster has a public web service, but no name in any service or certificate.
func lacksDomain(v *fsm.State) bool {
	isWeb := func(sv fsm.Service) bool { return sv.Spec.Public() && !sv.Removing }
	hasHost := func(sv fsm.Service) bool { return len(sv.Spec.AllHosts()) > 0 }
	hasName := slices.ContainsFunc(v.Services, hasHost) || len(v.Certificates) > 0 || len(v.DNS.Records) > 0
	return slices.ContainsFunc(v.Services, isWeb) && !hasName
}

// lacksCertificates reports whether HTTPS is not set up at all, although 'cert auto' would order for a domain.
func lacksCertificates(v *fsm.State, reports map[string]api.Report) bool {
	if v.ACME.Directory != "" || len(v.Certificates) > 0 {
		return false
	}
	for _, r := range reports {
		if r.TLS != nil && (r.TLS.Off || r.TLS.File != nil) {
			return false
		}
	}

	isDomain := func(name string) bool { return strings.Contains(name, ".") }
	return slices.ContainsFunc(v.ACMENames(v.Stamp), isDomain)
}
