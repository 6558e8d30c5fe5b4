package takeover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

// importReadyTimeout bounds the wait for a node to put an upload in place.
const importReadyTimeout = time.Minute

func (m *Move) importOptions(node string) api.ImportOptions {
	mark := fsm.TakeOver{Project: m.facts.project, LastStart: lastStart(m.facts.old)}
	return api.ImportOptions{Node: node, TakeOver: mark}
}

func (m *Move) tryImport(ctx context.Context, volume, node string) (api.ImportPlan, error) {
	ctx, cancel := m.requestContext(ctx)
	defer cancel()
	return m.config.Client.ImportVolume(ctx, volume, m.importOptions(node), nil)
}

// CheckRole returns an error unless an unscoped user may import volumes, even if the application has none.
func (m *Move) CheckRole(ctx context.Context) error {
	const anyVolume = "take-over"
	if _, err := m.tryImport(ctx, anyVolume, ""); errors.Is(err, api.ErrForbidden) {
		return fmt.Errorf("--take-over needs the role of an import: %w", err)
	}
	return nil
}

// ChooseNodes gives each import a node, and checks that the cluster would accept it and has room. Given the nodes of
// other volumes, requiredNode returns the one that a volume must be on, or "".
func (m *Move) ChooseNodes(ctx context.Context, requiredNode func(string, map[string]string) string) error {
	nodes := m.facts.boundVolumes()
	needed := map[string]int64{}
	var errs []error
	for i, im := range m.plan.Imports {
		accepted, err := m.tryImport(ctx, im.Volume, requiredNode(im.Volume, nodes))
		if err != nil && m.facts.hasOtherData(im.Volume) {
			continue // the plan has that refusal
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("import %s into volume %s: %w", im.Source, im.Volume, err))
			continue
		}

		node := accepted.Node
		m.plan.Imports[i].Node, nodes[im.Volume] = node, node
		total := needed[node] + im.Size
		if total > accepted.Room {
			errs = append(errs, fmt.Errorf("%s does not fit: the move needs %s on node %s, which has room for %s: %s",
				im.Source, formatSize(total), node, formatSize(accepted.Room), m.spaceAdvice(node)))
			continue
		}
		needed[node] = total
	}

	return errors.Join(errs...)
}

// spaceAdvice names the copies of an earlier run, which take space until their replacements are complete.
func (m *Move) spaceAdvice(node string) string {
	advice := "free some space there"
	for _, im := range m.plan.Imports {
		info, _ := await.FindVolume(m.facts.volumes, im.Volume)
		if info.Node == node && m.facts.hasUnfinishedCopy(im.Volume) {
			advice += fmt.Sprintf("\n'orchctl volume rm %s' deletes only an earlier copy of %s", im.Volume, im.Source)
		}
	}
	return advice
}

// boundVolumes returns the nodes of the volumes that exist, or whose services ask for labels. The cluster does not
// know those services yet.
func (f facts) boundVolumes() map[string]string {
	nodes := map[string]string{}
	for _, s := range f.Services {
		i := slices.IndexFunc(f.nodes, func(n api.NodeInfo) bool {
			return n.Status == fsm.NodeAlive && hasLabels(n, s.Spec.Nodes)
		})
		for _, v := range s.Spec.Volumes {
			if i >= 0 && len(s.Spec.Nodes) > 0 {
				nodes[v.Name] = f.nodes[i].ID
			}
		}
	}
	for _, v := range f.volumes {
		if v.Recorded && nodes[v.Name] == "" {
			nodes[v.Name] = v.Node
		}
	}
	return nodes
}

func hasLabels(n api.NodeInfo, labels map[string]string) bool {
	for key, value := range labels {
		if have, ok := n.Labels[key]; !ok || have != value {
			return false
		}
	}
	return true
}

// Import is step 4. When it succeeds, the cluster has all that the old application has written.
func (m *Move) Import(ctx context.Context) error {
	var uploads []api.ImportPlan
	for _, im := range m.plan.Imports {
		write := func(w io.Writer) error { return writeArchive(ctx, w, im.Path, im.except) }
		err := pipe(write, func(archive io.Reader) error {
			upload, err := m.config.Client.ImportVolume(ctx, im.Volume, m.importOptions(im.Node), archive)
			uploads = append(uploads, upload)
			return err
		})
		if err != nil {
			return fmt.Errorf("import %s into volume %s: %w", im.Source, im.Volume, err)
		}
		cli.Fprintf(m.config.Out, "  copied %s to volume %s on %s\n", im.Source, im.Volume, im.Node)
	}

	for _, upload := range uploads {
		if err := await.Imported(ctx, m.config.Session, m.config.Client, upload, importReadyTimeout); err != nil {
			return err
		}
	}

	m.measureUnimported(ctx, m.plan) // some programs write only when they stop
	return m.CheckStopped(ctx)
}
