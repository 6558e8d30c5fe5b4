package main

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// scenario is a cluster state that gives the leader a lot of work.
type scenario struct {
	name         string
	unresponsive bool // no container responds to health checks
	setUp        func(*fsm.State)
}

// scenarios returns the worst cases for the passes. A pass that is fast in a steady state may be
// slow during an outage.
func scenarios() []scenario {
	return []scenario{
		{name: "steady state"},
		{name: "no container responds", unresponsive: true},
		{name: "containers crash in a loop", setUp: crashLoopContainers},
		{name: "half of the nodes lost", unresponsive: true, setUp: loseHalfOfNodes},
		{name: "images in transfer", setUp: startImageTransfers},
		{name: "rolling updates", setUp: startRollouts},
		{name: "scaling up from zero", setUp: removeContainers},
		{name: "scaling down to one", setUp: scaleDownToOne},
	}
}

const (
	firstPort = 8000
	maxRows   = appspec.MaxPort - firstPort + 1
	// maxRowsPerService is the maximum number of rows of one service.
	maxRowsPerService = 500
)

// newState returns a cluster with the given numbers of nodes and healthy rows, in services of
// perService rows.
func newState(nodes, rows, perService int) *fsm.State {
	now := time.Now().UnixMilli()
	hour := time.Hour.Milliseconds()
	s := &fsm.State{Level: fsm.NewestLevel, ClusterID: "simulated", Applied: 10, Term: 1, Changed: 10, Stamp: now}
	for i := range nodes {
		addr := fmt.Sprintf("10.1.%d.%d", i/250, i%250+1)
		s.Nodes = append(s.Nodes, fsm.Node{
			ID: fmt.Sprintf("n%03d", i+1), Addr: addr, APIAddr: addr + ":7480", RaftAddr: addr + ":7481", GossipAddr: addr + ":7482", ProxyAddr: addr + ":80",
			Status: fsm.NodeAlive, Since: now - hour, Index: 1, Labels: fmt.Sprintf("zone=%c", 'a'+i%3),
		})
	}
	for from := 0; from < rows; from += perService {
		n := min(perService, rows-from)
		name := fmt.Sprintf("s%04d", from/perService)
		spec := appspec.Spec{Name: name, Image: name + ":1", Hosts: []string{name + ".example.com"}, Scale: appspec.Scale{Min: n, Max: n}}.WithDefaults()
		sv := fsm.Service{
			Name: name, Spec: spec, Index: 1, Added: now - hour, AddressNumber: from/perService + 1,
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec, At: now - hour, Outcome: fsm.Good, Ended: now - hour}},
			Decision:  fsm.Decision{Desired: n, At: now - hour},
		}
		for second := now/1000 - 240; second < now/1000; second++ {
			sv.Buckets = append(sv.Buckets, fsm.Bucket{Second: second, Count: 1})
		}
		s.Services = append(s.Services, sv)
		for i := range n {
			s.Containers = append(s.Containers, fsm.Container{
				Service: name, Number: i + 1, Generation: 1, Node: s.Nodes[(from+i)%nodes].ID, Port: firstPort + from + i,
				Status: true, Desired: fsm.Running, Observed: fsm.Running, Build: 1, Began: now - hour, Proven: true, Image: spec.Image,
				Since: now - hour, Created: 1, Index: 1,
			})
		}
		s.Certificates = append(s.Certificates, fsm.Certificate{
			Names: []string{name + ".example.com"}, Uploaded: from%2 == 0, Since: now,
			Pair: fsm.KeyPair{Chain: []byte{1}, Key: "sealed", From: now, Until: now + 24*hour},
		})
	}
	s.LastAddressNumber = len(s.Services)
	return s
}

// buildState returns the cluster state for the scenario.
func (sc scenario) buildState(nodes, rows, perService int) (*fsm.State, error) {
	s := newState(nodes, rows, perService)
	if sc.setUp != nil {
		sc.setUp(s)
	}
	return s, fsm.Check(s)
}

// crashLoopContainers makes all but one row of each service crash repeatedly.
func crashLoopContainers(s *fsm.State) {
	for i := range s.Containers {
		if c := &s.Containers[i]; c.Number > 1 {
			c.Status, c.Observed, c.Failures, c.Reason = false, fsm.Stopped, 9, "exit code 1"
		}
	}
}

// loseHalfOfNodes marks every second node as dead.
func loseHalfOfNodes(s *fsm.State) {
	for i := range s.Nodes {
		if i%2 == 1 {
			s.Nodes[i].Status, s.Nodes[i].Since = fsm.NodeDead, s.Stamp-1000
		}
	}
}

// addRevision gives each service a second revision.
func addRevision(s *fsm.State, digest bool) {
	for i := range s.Services {
		sv := &s.Services[i]
		sv.Spec.Image = sv.Name + ":2"
		r := fsm.Revision{Number: 2, Build: 2, Spec: sv.Spec, At: s.Stamp - 1000, Outcome: fsm.Rolling}
		if digest {
			r.Digest = fmt.Sprintf("sha256:%064d", i)
		}
		sv.Revisions = append(sv.Revisions, r)
	}
}

// startImageTransfers gives every second node the images of the newest revisions and moves the rows
// to the other nodes.
func startImageTransfers(s *fsm.State) {
	addRevision(s, true)
	for _, sv := range s.Services {
		image := fsm.KeptImage{Key: sv.Newest().ImageKey(), Name: sv.Spec.Image}
		for i, n := range s.Nodes {
			image.Copies = append(image.Copies, fsm.ImageCopy{Node: n.ID, Has: i%2 == 1, At: s.Stamp})
		}
		s.Images = append(s.Images, image)
	}
	for i := range s.Containers {
		s.Containers[i].Node = s.Nodes[2*i%len(s.Nodes)].ID
	}
}

// startRollouts puts one row of each service on the newest revision. The others have yet to be
// updated.
func startRollouts(s *fsm.State) {
	addRevision(s, false)
	for i := range s.Containers {
		if c := &s.Containers[i]; c.Number == 1 {
			c.Build, c.Image = 2, c.Service+":2"
		}
	}
}

// removeContainers removes all rows, as if nothing had started yet.
func removeContainers(s *fsm.State) { s.Containers = nil }

// scaleDownToOne scales each service to one row. Every second row is already draining.
func scaleDownToOne(s *fsm.State) {
	for i := range s.Services {
		sv := &s.Services[i]
		sv.Decision.Desired, sv.Spec.Scale.Min = 1, 1
		sv.Revisions[0].Spec = sv.Spec
	}
	for i := range s.Containers {
		if c := &s.Containers[i]; c.Number%2 == 0 {
			c.Desired, c.DrainDeadline = fsm.Draining, s.Stamp+30_000
		}
	}
	s.Containers = slices.Clip(s.Containers)
}
