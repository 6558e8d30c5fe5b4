package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

// isOnlyMember reports whether every other node has left. A dead node is still a member.
func isOnlyMember(v *fsm.State, id string) bool {
	return !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return n.ID != id && n.Status != fsm.NodeLeft })
}

// leaveAsOnlyMember stops this node, which ends its cluster. It changes nothing on disk: the data is set aside
// once the node has stopped, so a node that is interrupted before that is still a member.
func (l *Leaver) leaveAsOnlyMember(ctx context.Context) error {
	if l.identity.ClusterID() == "" {
		return fmt.Errorf("%w: an init was interrupted here: finish it with 'orchctl init', then leave",
			api.ErrNotMember)
	}

	v, err := l.views.LeaderView(ctx)
	if err != nil {
		return err
	}
	if err := l.checkNothingIsLost(v); err != nil {
		return err
	}

	l.asOnlyMember.Store(true)
	l.stopNode(ErrLeft)
	return nil
}

// ConfirmLeave reports whether this node has stopped in order to leave as the only member. Call it once the log is
// closed. An error means that the node must stay, because a service or a node was added while it stopped.
func (l *Leaver) ConfirmLeave() (asOnlyMember bool, err error) {
	if !l.asOnlyMember.Load() {
		return false, nil
	}
	return true, l.checkNothingIsLost(l.views.Store.View())
}

// checkNothingIsLost returns an error that names what the cluster would lose if this node ended it.
func (l *Leaver) checkNothingIsLost(v *fsm.State) error {
	if !isOnlyMember(v, l.cfg.NodeID) {
		return fmt.Errorf("%w: another node has just joined: run 'orchctl leave' again", api.ErrBadRequest)
	}

	contents := describeContents(v)
	if len(contents) == 0 {
		return nil
	}

	return fmt.Errorf("%w: %s is the only member, so leaving would end its cluster, which still has %s. "+
		"To keep the cluster, join the other nodes to this one instead. "+
		"To give it up with all its data, stop orchd, run 'orchd purge', move %s away and start orchd",
		api.ErrBadRequest, l.cfg.NodeID, strings.Join(contents, "; "), l.cfg.DataDir)
}

// describeContents names the services, volumes, secrets and backup repository of a cluster, with the commands that
// remove them.
func describeContents(v *fsm.State) (contents []string) {
	add := func(kind, command string, names []string) {
		if len(names) > 0 {
			contents = append(contents, fmt.Sprintf("%s: %s (remove with '%s')", kind, listNames(names), command))
		}
	}

	add("services", "orchctl service rm", namesOf(v.Services, func(s fsm.Service) string { return s.Name }))
	add("volumes", "orchctl volume rm", namesOf(plan.VolumeList(v), func(i api.VolumeInfo) string { return i.Name }))

	add("secret variables", "orchctl project rm", namesOf(v.KeptEnv, func(k fsm.KeptEnv) string {
		return strings.Join(k.Names(), ", ") + " in project " + k.Project
	}))
	add("secret passwords of previews", "orchctl project rm", namesOf(v.Projects, func(p fsm.Project) string {
		if len(p.Settings.Previews.BasicAuth) == 0 {
			return ""
		}
		return "project " + p.Name
	}))
	add("secrets of registries", "orchctl registry logout",
		namesOf(v.Registries, func(r fsm.Registry) string { return r.Host }))
	add("secret keys of certificates", "orchctl cert rm",
		namesOf(v.Certificates, func(c fsm.Certificate) string { return strings.Join(c.Names, ", ") }))
	add("secret URLs of notification targets", "orchctl notify rm",
		namesOf(v.Notifications.Targets, func(t fsm.NotifyTarget) string { return t.Name }))
	if v.DNS.Login.Token != "" {
		add("the secret token of a DNS provider", "orchctl dns logout", []string{v.DNS.Login.Provider})
	}

	if v.BackupRepository != nil {
		location := v.BackupRepository.Location
		contents = append(contents, "the backup repository "+location+" (nobody can open it without its password)")
	}

	return contents
}

// namesOf returns the sorted names of items, without empty and repeated names.
func namesOf[T any](items []T, nameOf func(T) string) (names []string) {
	for _, item := range items {
		if name := nameOf(item); name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// maxListedNames limits the names of one kind in a refusal.
const maxListedNames = 10

func listNames(names []string) string {
	if len(names) <= maxListedNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames], ", "), len(names)-maxListedNames)
}
