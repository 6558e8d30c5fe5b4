package export

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm/appspec"
)

// nextSteps returns what is left to do after a restore. addrs are those of the new nodes.
func (p *restorePlan) nextSteps(addrs []string, repository string) []api.NextStep {
	steps := []api.NextStep{}
	if p.request.Rehearse {
		for _, s := range p.Services {
			if h := p.holds[s.Spec.Name]; h != nil && h.hint != (dumpHint{}) {
				what := fmt.Sprintf("%sTo also start service %s on its dump:", h.hint.note, s.Spec.Name)
				steps = append(steps, api.NextStep{What: what, Commands: h.commands(s.Spec.Name)})
			}
		}
		return append(steps, api.NextStep{What: "Destroy these machines when you are done. The services hold real credentials: " +
			"one that you start can send mail, charge cards and write to whatever the original can."})
	}

	if p.exported.IsZero() || p.stale {
		steps = append(steps, api.NextStep{What: "The repository has no current export, so apply each project's file. To store one from now on:",
			Commands: []string{"orchctl backup init " + shellQuote(p.request.Access.Repository) + " --export"}})
	}
	if len(p.report.Lost) > 0 {
		steps = append(steps, api.NextStep{What: "These have not returned, for the reasons above: " + strings.Join(p.report.Lost, ", ") + "."})
	}
	if len(p.omitted) > 0 {
		steps = append(steps, api.NextStep{What: "Repeat the command without -p for the other projects: " + strings.Join(p.omitted, ", ") + "."})
	}

	steps = slices.Concat(steps, p.mismatchSteps(), p.continuations(), p.reminders)
	if hosts := p.hosts(); len(hosts) > 0 {
		steps = append(steps, api.NextStep{What: fmt.Sprintf("Point the DNS records of %s to the new nodes (%s; behind NAT, their public addresses).",
			strings.Join(hosts, ", "), strings.Join(addrs, ", "))})
	} else {
		steps = append(steps, api.NextStep{What: fmt.Sprintf("Point the DNS records that led to the old nodes to the new ones (%s).", strings.Join(addrs, ", "))})
	}

	if grants := p.grants(); len(grants) > 0 {
		steps = append(steps, api.NextStep{What: "The old credentials do not open this cluster. Grant access to those of these users who still need it:", Commands: grants})
	}

	return append(steps, api.NextStep{
		What: fmt.Sprintf("The backups of cluster %s never expire. Weeks from now, when every project and dump is back and this cluster has its own, this deletes all of them:", p.Cluster),
		Commands: []string{
			fmt.Sprintf("export RESTIC_REPOSITORY=%s RESTIC_PASSWORD_FILE=FILE", shellQuote(repository)),
			fmt.Sprintf("restic snapshots --tag cluster=%s | grep -oE '^[0-9a-f]{8}' | xargs restic forget --prune", p.Cluster),
		}})
}

// continuations has a step for each service that stays stopped, after those that it depends on.
func (p *restorePlan) continuations() (steps []api.NextStep) {
	seen := map[string]bool{}
	var add func(name string)
	add = func(name string) {
		h := p.holds[name]
		if h == nil || seen[name] {
			return
		}
		seen[name] = true

		sv, _ := p.after.Service(name)
		for _, s := range p.Services {
			if _, needed := sv.Spec.DependsOn[s.Spec.Name]; needed {
				add(s.Spec.Name)
			}
		}

		what := fmt.Sprintf("Service %s is stopped, because %s. %sTo continue:",
			name, strings.Join(h.reasons, ", and "), h.hint.note)
		steps = append(steps, api.NextStep{What: what, Commands: h.commands(name)})
	}

	for _, s := range p.Services {
		add(s.Spec.Name)
	}

	return steps
}

// commands returns those that start the service on its data.
func (h *hold) commands(service string) []string {
	if h.hint.command != "" {
		return slices.Concat(h.first, []string{h.hint.command})
	}
	return slices.Concat(h.first, []string{command + " start " + service}, h.then)
}

func (p *restorePlan) hosts() (hosts []string) {
	for _, s := range p.Services {
		hosts = append(hosts, s.Spec.AllHosts()...)
	}
	for _, project := range p.Projects {
		if domain := project.Settings.Previews.Domain; domain != "" {
			hosts = append(hosts, "*."+domain)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(hosts)))
}

// grants returns the commands for the users who had not expired, and whose projects the cluster has.
func (p *restorePlan) grants() (commands []string) {
	for _, u := range p.Users {
		scope := ""
		for _, entry := range u.Projects.Projects() {
			switch project, previews := strings.CutPrefix(entry, appspec.PreviewsPrefix); {
			case !p.after.IsIsolated(project):
			case previews:
				scope += " --previews-of " + project
			default:
				scope += " --project " + project
			}
		}
		_, exists := p.before.Trust.User(u.Name)
		if !exists && time.UnixMilli(u.Until).After(p.exported) && (scope != "" || u.Projects == "") {
			commands = append(commands, fmt.Sprintf("orchctl grant %s --role %s%s", shellQuote(u.Name), u.Role, scope))
		}
	}
	return commands
}

func shellQuote(text string) string {
	if text != "" && strings.Trim(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/:.@_-") == "" {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
