package apply

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// waits reports whether the command ends with the wait step.
func (a *applier) waits() bool { return a.waitLimit != 0 && !a.dry }

// wait waits until the services are rolled out and can be reached at their published ports.
func (a *applier) wait(specs []appspec.Spec, plans []Result) error {
	a.locks.waiting.Store(true)
	began := time.Now()
	deadline := began.Add(a.waitLimit)
	watches, err := a.waitForRollouts(plans)
	a.rolledOut = rolledOut{began: began, watches: watches}
	if err == nil {
		err = a.waitForPublishedPorts(specs, deadline)
	}
	if err == nil {
		a.printLive(watches)
		a.warnOfFailedRequests(watches)
	}
	return err
}

// waitForRollouts waits for the revisions of plans, including those that an earlier command created
// for the same spec. A repeated apply therefore has the result of the first.
func (a *applier) waitForRollouts(plans []Result) (watches []*await.Rollout, err error) {
	for _, p := range plans {
		if !p.shouldRun() || p.Revision == 0 {
			continue
		}
		watches = append(watches, &await.Rollout{Service: p.Service, Revision: p.Revision, Earlier: !p.Applied,
			Revived: p.Applied && p.Removing, Atomic: a.atomic})
	}
	return watches, await.Revisions(a.ctx, a.Session, a.client, watches, a.waitLimit)
}

// waitForPublishedPorts waits until no container has a port that one of the specs publishes, because
// its node cannot serve that port until then.
func (a *applier) waitForPublishedPorts(specs []appspec.Spec, deadline time.Time) error {
	if !slices.ContainsFunc(specs, appspec.Spec.PublishesContainerPort) {
		return nil
	}
	ctx := api.WithProjects(a.ctx, nil) // the container may be another project's
	return await.PollUntil(ctx, a.Session, a.client, deadline, a.waitLimit, (*api.Client).PS, func(rows []api.Row) (string, error) {
		for _, spec := range specs {
			for _, row := range rows {
				if row.Port == spec.PublicPort || slices.ContainsFunc(spec.Ports, func(p appspec.PublishedPort) bool { return p.Public == row.Port }) {
					return fmt.Sprintf("service %s cannot be reached at port %d of %s until container %s/%d has moved off it",
						spec.Name, row.Port, row.Node, row.Service, row.Number), nil
				}
			}
		}
		return "", nil
	})
}

const (
	// minFailuresToWarn keeps a stray error of a quiet service from causing a warning.
	minFailuresToWarn = 3
	// statsRange is the longest history that has a point for every second.
	statsRange = 5 * time.Minute
	// oldVersionWindow is how long before an update the requests count as the old version's.
	oldVersionWindow = time.Minute
)

// warnOfFailedRequests names the way back from each version that failed most of its requests, if the old version did
// not, or that responded to none. That is no error, because a maintenance page or a long poll is valid.
func (a *applier) warnOfFailedRequests(watches []*await.Rollout) {
	for _, w := range watches {
		r := a.compareVersions(w)
		if r.NoResponse {
			fmt.Fprintf(a.Stderr, "warning: the new version of %s has not responded to any of its requests, so it may hang\n",
				w.Service)
			a.suggestRollback(w.Service)
			continue
		}

		if r.New.Failures < minFailuresToWarn || !failedMost(r.New) || failedMost(r.Old) {
			continue
		}

		if r.Old.Requests == 0 { // it may have been crashing, so a rollback may not help
			fmt.Fprintf(a.Stderr, "warning: the new version of %s failed %d of %d requests\n",
				w.Service, r.New.Failures, r.New.Requests)
			continue
		}

		fmt.Fprintf(a.Stderr, "warning: the new version of %s failed %d of %d requests, and the old one %d of %d\n",
			w.Service, r.New.Failures, r.New.Requests, r.Old.Failures, r.Old.Requests)
		a.suggestRollback(w.Service)
	}
}

func (a *applier) suggestRollback(service string) {
	if !a.target().isDisposable() {
		fmt.Fprintf(a.Stderr, "    to return to the old version, run 'orchctl rollback %s'\n", service)
	}
}

// compareVersions returns the responses of both versions of an update. Versions that never served together are
// compared by the service's statistics. The result is zero if they cannot be read, because the apply has succeeded.
func (a *applier) compareVersions(w *await.Rollout) api.RolloutResponses {
	revision, ok := w.FinishedUpdate()
	if !ok || revision.Responses.New.Requests > 0 || revision.Responses.NoResponse {
		return revision.Responses
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	history, err := a.client.StatsHistory(ctx, api.StatsHistoryQuery{Service: w.Service, Range: statsRange})
	if err != nil {
		return api.RolloutResponses{}
	}
	rows, err := a.client.PS(ctx)
	if err != nil {
		return api.RolloutResponses{}
	}

	replaced := revision.At
	for _, row := range rows {
		if row.Service == w.Service && row.Started.After(replaced) {
			replaced = row.Started
		}
	}

	return splitByVersion(history.Points, revision.At, replaced)
}

// splitByVersion counts the requests before an update was applied as the old version's. The new version's follow the
// replacement of the last container.
func splitByVersion(points []api.StatsPoint, applied, replaced time.Time) (r api.RolloutResponses) {
	for i, p := range points {
		// The proxy's own errors say nothing about a version, and reach into the first healthy second.
		if p.Traffic == nil || hasNoHealthyContainer(p) || hasNoHealthyContainer(points[max(0, i-1)]) {
			continue
		}

		if p.At.After(replaced) {
			addTraffic(&r.New, p.Traffic)
		} else if p.At.Before(applied) && applied.Sub(p.At) <= oldVersionWindow {
			addTraffic(&r.Old, p.Traffic)
		}
	}

	return r
}

func hasNoHealthyContainer(p api.StatsPoint) bool {
	return p.Replicas != nil && p.Replicas.Healthy == 0
}

func addTraffic(v *api.VersionResponses, t *api.Traffic) {
	v.Requests += int64(t.Requests)
	v.Failures += int64(t.Errors)
}

func failedMost(v api.VersionResponses) bool { return 2*v.Failures > v.Requests }

// maxLiveAddresses is how many addresses of a service are shown. 'orchctl describe' has all.
const maxLiveAddresses = 3

// printLive says where the services that were rolled out are reached. The apply has succeeded even if it cannot.
func (a *applier) printLive(watches []*await.Rollout) {
	watches = slices.DeleteFunc(slices.Clone(watches), func(w *await.Rollout) bool {
		endsTakeOver := a.takeOver && w.Earlier // the interrupted command did not print it
		return !w.Finished() && !endsTakeOver
	})
	if len(watches) == 0 || a.Output == "json" || a.target().isDisposable() { // a preview prints its own URL
		return
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	status, _ := a.client.Status(ctx)
	certificates, _ := a.client.Certificates(ctx)
	for _, s := range status.Services {
		i := slices.IndexFunc(watches, func(w *await.Rollout) bool { return w.Service == s.Name })
		if i < 0 {
			continue
		}
		if s.UnpassedCheck != nil {
			a.rolledOut.notLive = append(a.rolledOut.notLive, watches[i])
			continue
		}

		isEarlier := func(w *await.Rollout) bool {
			return w.Service == s.Name && !w.Finished() // it may have completed
		}

		list := LiveAddresses(s, status.Nodes, certificates.Certificates)
		if more := len(list) - maxLiveAddresses; more > 0 {
			list = append(list[:maxLiveAddresses], fmt.Sprintf("and %d more", more))
		}

		if len(list) > 0 {
			cli.Fprintf(a.Stdout, "service %s is live at %s\n", s.Name, strings.Join(list, ", "))
		} else if !slices.ContainsFunc(watches, isEarlier) { // a worker may not listen on its port
			cli.Fprintf(a.Stdout, "service %s is live, inside the cluster\n", s.Name)
		}
	}
}

// LiveAddresses is cli.Addresses with URLs. They begin with http until a certificate has arrived.
func LiveAddresses(s api.ServiceStatus, nodes []api.NodeInfo, certificates []api.CertificateInfo) (list []string) {
	hosts := s.Hosts
	alive := slices.IndexFunc(nodes, func(n api.NodeInfo) bool { return n.Status == fsm.NodeAlive && !n.PortsDeferred })
	if alive < 0 && slices.ContainsFunc(nodes, func(n api.NodeInfo) bool { return n.PortsDeferred }) {
		hosts = nil // their URLs still lead to Docker's containers
	}
	if len(hosts) == 0 && alive >= 0 { // it serves any host
		_, port, _ := net.SplitHostPort(nodes[alive].ProxyAddr) // its host may stand for all addresses
		hosts = []string{strings.TrimSuffix(net.JoinHostPort(nodes[alive].Addr, cmp.Or(port, "80")), ":80")}
	}

	for _, host := range hosts {
		scheme := "http://"
		if slices.ContainsFunc(certificates, func(c api.CertificateInfo) bool {
			return c.State == "valid" && fsm.Certificate{Names: c.Names}.Covers(host)
		}) {
			scheme = "https://"
		}

		for _, route := range s.Routes {
			if !s.Private {
				list = append(list, scheme+host+strings.TrimSuffix(route, "/"))
			}
		}
	}

	for _, p := range s.Ports {
		list = append(list, fmt.Sprintf("port %d of %s", p.Public, cmp.Or(p.Address, "every node")))
	}

	return list
}
