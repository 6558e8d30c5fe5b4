package mounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// writtenFilesTimeout bounds the wait for a node. That node ends its listing earlier.
const writtenFilesTimeout = 6 * time.Second

// WrittenFilesLister asks the nodes of a service what its containers have written.
type WrittenFilesLister struct {
	Self   string
	View   func() *fsm.State
	Client func(node string) (*api.Client, error)
	// ListLocal lists the containers of this node.
	ListLocal func(context.Context, api.WrittenFilesQuery) (api.WrittenFiles, error)
}

// WrittenFiles implements server.WrittenFilesLister. A node that does not respond is reported as unchecked.
func (l WrittenFilesLister) WrittenFiles(ctx context.Context, q api.WrittenFilesQuery) (all api.WrittenFiles) {
	v := l.View()
	nodes := []string{l.Self}
	if !q.Local {
		nodes = nodesToCheck(v, q)
	}

	results := make([]api.WrittenFiles, len(nodes))
	var calls errgroup.Group
	calls.SetLimit(maxPeerCalls)
	for i, node := range nodes {
		calls.Go(func() error {
			files, err := l.listOn(ctx, v, node, q)
			if err != nil {
				files.Unchecked = []string{fmt.Sprintf("%s on %s: %v", q.Service, node, err)}
			}
			results[i] = files
			return nil
		})
	}
	calls.Wait()

	for _, files := range results {
		all.Paths = append(all.Paths, files.Paths...)
		all.Unchecked = append(all.Unchecked, files.Unchecked...)
	}
	slices.SortStableFunc(all.Paths, func(a, b api.WrittenPath) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Number, b.Number))
	})
	return all
}

func (l WrittenFilesLister) listOn(
	ctx context.Context, v *fsm.State, node string, q api.WrittenFilesQuery,
) (api.WrittenFiles, error) {
	ctx, cancel := context.WithTimeout(ctx, writtenFilesTimeout)
	defer cancel()

	q.Local = true
	if node == l.Self {
		return l.ListLocal(ctx, q)
	}
	if n, _ := v.Node(node); n.Status == fsm.NodeDead {
		return api.WrittenFiles{}, errors.New("the node is down")
	}

	c, err := l.Client(node)
	if err != nil {
		return api.WrittenFiles{}, err
	}
	return c.WrittenFiles(ctx, q)
}

// nodesToCheck returns the nodes that have containers of a service, or none if there is nothing to check.
func nodesToCheck(v *fsm.State, q api.WrittenFilesQuery) (nodes []string) {
	sv, _ := v.Service(q.Service)
	if sv.Removing || v.IsPreview(sv.Spec.Project) {
		return nil
	}
	if q.WithKept {
		return nodesThatMayKeep(v, sv)
	}
	if sv.Spec.RunOnce { // only its one-off containers are checked
		return nil
	}

	mayHaveMounts := func(marks appspec.SpecMarks) bool {
		return marks.UnsavedMounts != "" || (marks.HasUnknownMounts() && len(q.Covered) > 0)
	}

	hasMounts := q.Mounts != "" || mayHaveMounts(sv.Newest().Marks)
	for _, row := range v.Rows(q.Service) {
		nodes = append(nodes, row.Node)
		hasMounts = hasMounts || mayHaveMounts(sv.RevisionOf(row).Marks)
	}
	if !hasMounts {
		return nil
	}

	for _, c := range v.StoppedContainers(sv) {
		nodes = append(nodes, c.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// nodesThatMayKeep returns all nodes, because the state does not say which of them keep a container. It returns
// none if no revision of the service has a mount to check.
func nodesThatMayKeep(v *fsm.State, sv fsm.Service) (nodes []string) {
	if !slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Marks.UnsavedMounts != "" }) {
		return nil
	}

	for _, n := range v.Nodes {
		if n.Status != fsm.NodeLeft {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}
