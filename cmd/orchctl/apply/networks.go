package apply

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm/appspec"
)

// planCutCalls adds to the plans the recent calls that they forbid.
func (a *applier) planCutCalls(specs []appspec.Spec, plans []Result) error {
	first := slices.IndexFunc(plans, changesWhoMayCall)
	if first < 0 { // the request asks every node
		return nil
	}

	var removed []string
	for _, p := range plans {
		if p.Dropped {
			removed = append(removed, p.Service)
		}
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	calls, err := a.client.CutCalls(ctx, specs, removed)
	for _, c := range calls {
		i := slices.IndexFunc(plans, func(p Result) bool {
			return changesWhoMayCall(p) && (p.Service == c.Callee || p.Service == c.Caller)
		})
		i = max(i, first)
		plans[i].CutCalls = append(plans[i].CutCalls, c)
	}
	return err
}

func changesWhoMayCall(p Result) bool {
	return slices.ContainsFunc(p.Changes, func(c api.Change) bool { return c.Key == "networks" || c.Key == "shared_with" })
}

// onlySharesNetworks reports whether an unchanged service must be applied, for --share to take effect.
func (a *applier) onlySharesNetworks(p Result) bool {
	return a.share && p.Idle() && len(p.UnsharedNetworks) > 0
}

// printNetworkNotes lists the calls that the plans cut, and the projects that their external networks lead to.
func (a *applier) printNetworkNotes(plans []Result) {
	noted := map[string]bool{}
	for _, p := range plans {
		for _, n := range p.UnsharedNetworks {
			if noted[n.Name] || len(n.Projects) == 0 {
				continue
			}
			noted[n.Name] = true

			format := "note: network %s does not connect this project with %s until an unscoped user applies with --share"
			if a.share {
				format = "note: network %s connects this project with %s from now on"
			}
			cli.PrintLine(a.Stdout, format, n.Name, strings.Join(n.Projects, " and "))
		}

		for _, c := range p.CutCalls {
			last := "last called " + api.FormatAge(time.Since(c.Last)) + " ago"
			if c.Open > 0 {
				last = cli.Plural(c.Open, "connection") + " open"
			}
			cli.PrintLine(a.Stdout, "warning: %s can no longer call %s (%s); to allow it: %s",
				cmp.Or(c.Caller, "project "+c.CallerProject), c.Callee, last, c.Allow)
		}
	}
}
