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
	// --atomic may still roll back, and another apply would stop a migration halfway.
	needsLock := a.atomic || slices.ContainsFunc(plans, func(p Result) bool { return p.Applied && p.Migrates })
	if !a.keepsLock() && !needsLock {
		a.locks.giveUp(a.ctx)
	}

	began := time.Now()
	watches, err := a.waitForRollouts(plans)
	a.rolledOut = rolledOut{began: began, watches: watches}
	if err != nil {
		return err
	}

	return a.waitForPublishedPorts(specs, began.Add(a.waitLimit))
}

// keepsLock reports whether the command holds its lock to the end. The lock keeps a preview awake, and a take-over is
// not finished with its rollouts.
func (a *applier) keepsLock() bool { return a.target().isDisposable() || a.takeOver }

// waitForRequests fails if a version that is rolled out fails its requests, and otherwise says where it is live.
func (a *applier) waitForRequests() error {
	if !a.waits() {
		return nil
	}
	if !a.keepsLock() {
		a.locks.giveUp(a.ctx)
	}

	r := a.rolledOut
	if err := await.Requests(a.ctx, a.Session, a.client, r.watches, r.began.Add(a.waitLimit)); err != nil {
		return err
	}

	a.printLive(r.watches)
	return nil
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
	return watches, await.RolledOut(a.ctx, a.Session, a.client, watches, a.waitLimit)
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

// maxLiveAddresses is how many addresses of a service are shown. 'orchctl describe' has all.
const maxLiveAddresses = 3

// printLive says where the services that were rolled out are reached. The apply has succeeded even if it cannot.
func (a *applier) printLive(watches []*await.Rollout) {
	watches = slices.DeleteFunc(slices.Clone(watches), func(w *await.Rollout) bool {
		endsTakeOver := a.takeOver && w.Earlier // the interrupted command did not print it
		return w.InDoubt() || (!w.Finished() && !endsTakeOver)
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
