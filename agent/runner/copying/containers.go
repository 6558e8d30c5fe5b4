package copying

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/runner"
	"orch/fsm"
)

// listTimeout limits asking one node for its containers.
const listTimeout = 6 * time.Second

// CopyContainers lists the containers of a service. The state knows only the current ones of a service that is not
// stopped. For the others, it asks the nodes.
func (s *Service) CopyContainers(ctx context.Context, req api.FilesRequest) (api.CopyContainers, error) {
	if req.Node != "" {
		return s.containersOn(ctx, req)
	}

	release, err := s.wakePreview(ctx, req)
	if err != nil {
		return api.CopyContainers{}, err
	}
	defer release()

	v := s.Views.Committed()
	if rows := v.Rows(req.Service); len(rows) > 0 && !req.Previous {
		return containersOfRows(rows), nil
	}
	return s.askAllNodes(ctx, v, req)
}

// containersOfRows puts healthy containers first, and then those that run.
func containersOfRows(rows []fsm.Container) (list api.CopyContainers) {
	rank := func(row fsm.Container) int {
		switch {
		case row.Observed != fsm.Running:
			return 2
		case !row.Status:
			return 1
		}
		return 0
	}

	byRank := func(a, b fsm.Container) int { return cmp.Compare(rank(a), rank(b)) }
	for _, row := range slices.SortedStableFunc(slices.Values(rows), byRank) {
		list.Containers = append(list.Containers, api.CopyContainer{Number: row.Number, Node: row.Node})
	}
	return list
}

// askAllNodes puts the container that was kept last first.
func (s *Service) askAllNodes(ctx context.Context, v *fsm.State,
	req api.FilesRequest) (all api.CopyContainers, err error) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, node := range v.Nodes {
		if node.Status == fsm.NodeLeft {
			continue
		}

		asking.Go(func() {
			onNode := req
			onNode.Node = node.ID
			list, err := s.containersOn(ctx, onNode)

			mu.Lock()
			defer mu.Unlock()
			all.Containers = append(all.Containers, list.Containers...)
			if err != nil {
				all.Missing = append(all.Missing, node.ID)
			}
		})
	}
	asking.Wait()

	slices.Sort(all.Missing)
	slices.SortFunc(all.Containers, func(a, b api.CopyContainer) int {
		return cmp.Or(b.Kept.Compare(a.Kept), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Node, b.Node))
	})

	if s.Docker == nil && len(all.Containers) == 0 {
		return all, s.errNoFiles()
	}
	return all, nil
}

func (s *Service) containersOn(ctx context.Context, req api.FilesRequest) (list api.CopyContainers, err error) {
	ctx, cancel := s.Peers.WithTimeout(ctx, listTimeout)
	defer cancel()

	if req.Node != s.Self {
		peer, err := s.Peers.Client(req.Node)
		if err != nil {
			return list, err
		}
		return peer.CopyContainers(ctx, req)
	}
	if s.Docker == nil {
		return list, nil
	}

	found, err := s.localContainers(ctx, req)
	for _, c := range found {
		list.Containers = append(list.Containers, api.CopyContainer{
			Number: c.Number, Node: s.Self, Kept: c.KeptSince(), OneOff: c.Labels[runner.LabelTask] != "",
		})
	}
	return list, err
}

func (s *Service) localContainers(ctx context.Context, req api.FilesRequest) ([]runner.CopyTarget, error) {
	if s.Docker == nil {
		return nil, s.errNoFiles()
	}
	if !req.Previous {
		return s.Runner.CurrentContainers(ctx, req.Service)
	}

	kept, err := s.Runner.KeptContainers(ctx, req.Service)
	var list []runner.CopyTarget
	for _, c := range kept {
		list = append(list, runner.CopyTarget(c))
	}
	return list, err
}

func (s *Service) errNoFiles() error {
	return api.BadRequestf("%s runs plain processes, which have no files of their own: "+
		"copy the files on that machine, or use 'orchctl volume export' for a volume", s.Self)
}
