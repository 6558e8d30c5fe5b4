package fsm

import (
	"math/bits"
	"strings"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

// logEntry is one entry of a random log.
type logEntry struct {
	stamp int64
	cmd   Command
}

// drawUniform draws a uniformly distributed number below n, bit by bit. rapid's own integers favor
// small values, so most kinds of commands would rarely be drawn.
func drawUniform(t *rapid.T, n int) int {
	v := 0
	for range bits.Len(uint(n)) + 3 {
		v <<= 1
		if coin.Draw(t, "bit") {
			v |= 1
		}
	}
	return v % n
}

var coin = rapid.Bool()

func oneOf[T any](t *rapid.T, of ...T) T { return of[drawUniform(t, len(of))] }

// Random logs use few names, so that their commands interact.
var (
	testServices = []string{"acts", "users"}
	testNodes    = []string{"n1", "n2", "n3", "n4"}
)

// testScale gives one service a short window, so that its buckets expire within a log, and the
// other the default. It never changes within a log.
func testScale(service string) appspec.Scale {
	if service == "users" {
		return appspec.Scale{Min: 2, Max: 6, Window: appspec.Duration(4e9), Cooldown: appspec.Duration(3e9)}
	}
	return appspec.Scale{}
}

func drawSpec(t *rapid.T, name string) appspec.Spec {
	s := appspec.Spec{Name: name, Image: oneOf(t, "a:1", "a:2"), Scale: testScale(name)}
	if drawUniform(t, 2) == 0 {
		s.Env, s.Volumes = map[string]string{"A": "1", "B": "<é>"}, []appspec.Volume{{Name: "data", Target: "/data"}}
	}
	return s.WithDefaults()
}

// drawHostsAndRoutes sometimes gives a spec hosts, so that services compete for some of them.
func drawHostsAndRoutes(t *rapid.T, s *State, spec appspec.Spec) appspec.Spec {
	if s.AtLevel() >= 6 {
		spec.Hosts = oneOf(t, nil, []string{"a.example"}, []string{"*.example", "A.example."}, []string{"b.example", "a.example"})
		spec.Routes = oneOf(t, []string{"/"}, []string{"/"}, []string{"/x", "/y"}, []string{"/x/"})
	}
	if s.AtLevel() >= 8 && drawUniform(t, 4) == 0 {
		spec.Hosts, spec.Routes = nil, nil
		if spec.Private = drawUniform(t, 2) == 0; !spec.Private {
			spec.Protocol, spec.PublicPort = appspec.TCP, oneOf(t, 0, 1883, 5432)
		}
	}
	return drawLifecycle(t, s, drawPortsAndAliases(t, s, spec))
}

var testJob = appspec.Job{Schedule: "@daily", Command: []string{"backup"}}

// drawLifecycle sometimes lets a spec complete, wait for a service, or have a job.
func drawLifecycle(t *rapid.T, s *State, spec appspec.Spec) appspec.Spec {
	if s.AtLevel() >= appspec.ComposeLevel {
		spec.RunOnce, spec.Restart = drawUniform(t, 4) == 0, oneOf(t, "", appspec.RestartOnFailure)
		spec.DependsOn = oneOf(t, nil, nil, nil, map[string]string{oneOf(t, testServices...): oneOf(t, appspec.ConditionStarted, appspec.ConditionCompleted)})
		spec.Jobs = oneOf(t, nil, map[string]appspec.Job{"backup": testJob}, map[string]appspec.Job{"backup": testJob, "vacuum": testJob})
	}
	return spec
}

// drawJobCommand draws a command about a job of a service.
func drawJobCommand(t *rapid.T, s *State, service, node string) Command {
	sv, _ := s.Service(service)
	j := sv.Job(oneOf(t, "backup", "backup", "vacuum"))
	seen := maybeStale(t, j.Index)
	if run, active := j.ActiveRun(); active && drawUniform(t, 4) > 0 {
		return oneOf[Command](t,
			ClaimJob{Service: service, Job: j.Name, Run: run.ID, Node: run.Node, Claim: oneOf(t, "c1", "c2")},
			EndJob{Service: service, Job: j.Name, Run: run.ID, Node: run.Node, Status: oneOf(t, JobSucceeded, JobFailed, JobCanceled, JobRunning), Reason: drawReason(t)})
	}
	return oneOf[Command](t,
		ScheduleJob{Service: service, Job: j.Name, Seen: seen, Schedule: oneOf(t, "", testJob.ScheduleKey()), Now: s.Stamp, Next: s.Stamp + 1000},
		RequestJob{Service: service, Job: j.Name, ID: oneOf(t, "", "r1", "r2"), By: drawReason(t)},
		BeginJob{Service: service, Job: j.Name, Seen: seen, Node: node, Revision: maybeStale(t, sv.Newest().Number), Now: s.Stamp, Next: oneOf(t, 0, s.Stamp+1000)})
}

func drawReason(t *rapid.T) string {
	return oneOf(t, "", "exit code 137", "health answered 500 ", "é"+strings.Repeat("世", MaxReason))
}

// drawCommand draws a command that is mostly valid in s.
func drawCommand(t *rapid.T, s *State) Command {
	service, node := oneOf(t, testServices...), oneOf(t, testNodes...)
	weights := []struct {
		weight int
		draw   func() Command
	}{
		{1, func() Command {
			return InitCluster{ClusterID: oneOf(t, "c1", "c2"), Level: oneOf(t, 0, 0, NewestLevel)}
		}},
		{1, func() Command {
			return SetLevel{Level: oneOf(t, 1, NewestLevel), Seen: maybeStale(t, s.Applied), By: drawReason(t)}
		}},
		{2 + 8/(1+len(s.Nodes)), func() Command { return drawPutNode(t, node) }},
		{3, func() Command {
			n, _ := s.Node(node)
			return SetNodeStatus{ID: node, Seen: maybeStale(t, n.Index), Status: oneOf(t, NodeAlive, NodeAlive, NodeSuspect, NodeDead, NodeLeft, NodeDraining, "odd"), Reason: drawReason(t)}
		}},
		{1, func() Command { return RemoveNode{ID: node} }},
		{1 + 8/(1+2*len(s.Services)), func() Command {
			sv, _ := s.Service(service)
			return PutService{Spec: drawHostsAndRoutes(t, s, drawSpec(t, service)), Seen: oneOf(t, 0, maybeStale(t, sv.Index)), Base: oneOf(t, 0, maybeStale(t, sv.Newest().Number)), Restart: oneOf(t, "", "", "r1", "r2"), ImageID: oneOf(t, "", "i1", "i2"), Fingerprint: drawFingerprint(t, s), Digest: drawDigest(t, s), By: drawReason(t)}
		}},
		{2, func() Command {
			sv, _ := s.Service(service)
			left := maybeStale(t, sv.Newest().Number)
			if drawUniform(t, 2) == 0 {
				return EndRollout{Service: service, Revision: left, Outcome: oneOf(t, Good, Good, Failed, "odd"), Reason: drawReason(t)}
			}
			return RollBack{Service: service, Left: left, To: left - min(left, uint64(drawUniform(t, 4))), Failed: drawUniform(t, 2) == 0, Reason: drawReason(t)}
		}},
		{1, func() Command {
			if s.AtLevel() < 8 {
				return DrainNode{ID: node}
			}
			return LabelNode{ID: node, Set: oneOf(t, nil, map[string]string{"disk": "ssd"}, map[string]string{"zone": "a", "disk": "hdd"}), Drop: oneOf(t, nil, []string{"disk", "none"})}
		}},
		{1, func() Command {
			sv, _ := s.Service(service)
			if s.AtLevel() < 8 {
				return DrainNode{ID: node}
			} else if drawUniform(t, 2) == 0 {
				if drawUniform(t, 4) == 0 {
					return TimeOutTask{Service: service, Build: sv.Task.Build, Attempt: sv.Task.Attempt, Reason: drawReason(t)}
				}
				return EndTask{Service: service, Build: sv.Task.Build, Attempt: sv.Task.Attempt - drawUniform(t, 2), Node: oneOf(t, node, sv.Task.Node), Good: drawUniform(t, 2) == 0, Reason: drawReason(t)}
			}
			return BeginTask{Service: service, Build: maybeStale(t, sv.Newest().Build), Attempt: sv.Task.Attempt - drawUniform(t, 2), Node: node, Reason: drawReason(t)}
		}},
		{1, func() Command {
			if sv, _ := s.Service(service); s.AtLevel() >= TrafficLevel && drawUniform(t, 2) == 0 {
				total := CompareWindow(ResponseCounts{Requests: oneOf[int64](t, 1, 50, 200), Failures: 2}, ResponseCounts{Requests: 100})
				report := ReportResponses{Node: node, Service: service, Revision: maybeStale(t, sv.Newest().Number), Total: total}
				if s.AtLevel() >= ExplicitSettingsLevel {
					report.FirstResponse = oneOf(t, "", FirstResponseAwaited, FirstResponseSeen)
				}
				if s.AtLevel() >= SafeDefaultsLevel {
					updated := ResponseCounts{Requests: total.New.Requests, Failures: total.New.Requests % 200}
					report.Errors = WindowErrors(updated, total.Old, 0)
				}
				return report
			}
			if s.AtLevel() >= MemoryLevel && drawUniform(t, 3) == 0 {
				return ReportMemory{Node: node, MemoryMiB: oneOf[int64](t, 0, 1024, 4096)}
			}
			return DrainNode{ID: node, Deadline: oneOf(t, 0, s.Stamp+1000)}
		}},
		{1, func() Command { return RemoveService{Name: service} }},
		{oneOf(t, 0, 2), func() Command { return drawImages(t, s, node) }},
		{oneOf(t, 0, 3), func() Command { return drawNotifyCommand(t, s) }},
		{oneOf(t, 0, 2), func() Command { return drawCertificates(t, s) }},
		{4 * (s.AtLevel() / 18), func() Command { return drawDNSCommand(t, s, node) }},
		{8 * (s.AtLevel() / 18), func() Command { return drawRebootCommand(t, s, node) }},
		{12 * (s.AtLevel() / DeploymentLevel), func() Command {
			spec := drawLifecycle(t, s, drawSpec(t, service))
			spec.Project = "shop"
			return drawDeploymentCommand(t, s, spec)
		}},
		{12 * (s.AtLevel() / appspec.ComposeLevel), func() Command { return drawJobCommand(t, s, service, node) }},
		{1, func() Command { return ManualScale{Service: service, Count: drawUniform(t, 12)} }},
		{1, func() Command {
			sv, _ := s.Service(service)
			return Decide{Service: service, Seen: maybeStale(t, sv.Index), Decision: Decision{Desired: drawUniform(t, 9) - 1, At: s.Stamp, Reason: drawReason(t)}}
		}},
		{4 + 8/(1+len(s.Containers)), func() Command {
			return Place{Service: service, Number: drawUniform(t, 7), Node: node, Port: drawPort(t), Reason: drawReason(t)}
		}},
		{min(20, 6*len(s.Containers)), func() Command { return drawRowCommand(t, s, s.Containers[drawUniform(t, len(s.Containers))]) }},
		{1, func() Command { return Observe{Node: node, Service: service, Number: 1, Generation: 1, Phase: Running} }},
		{8, func() Command { return drawTakeTurns(t, s, service, node) }},
		{1, func() Command {
			return Note{ID: oneOf(t, "", "x", "y", "z"), What: oneOf(t, "note", strings.Repeat("w", MaxReason)), Node: node, Reason: drawReason(t)}
		}},
	}
	sum := 0
	for _, w := range weights {
		sum += w.weight
	}
	at := drawUniform(t, sum)
	for _, w := range weights {
		if at -= w.weight; at < 0 {
			return w.draw()
		}
	}
	panic("unreachable: at is below the sum of the weights")
}

// maybeStale usually returns index, and occasionally an older one.
func maybeStale(t *rapid.T, index uint64) uint64 {
	if drawUniform(t, 8) == 0 {
		return index - min(index, 1)
	}
	return index
}

func drawFingerprint(t *rapid.T, s *State) string {
	if s.AtLevel() < 4 {
		return ""
	}
	return oneOf(t, "", "f1", "f2")
}

func drawDigest(t *rapid.T, s *State) string {
	if s.AtLevel() < 5 {
		return ""
	}
	return oneOf(t, "", "d1", "d2")
}

// drawImages draws a command about images or registries.
func drawImages(t *rapid.T, s *State, node string) Command {
	if s.AtLevel() < 5 {
		return RemoveService{Name: "none"}
	}
	key, host := oneOf(t, "f1", "f2", "d1", "d2", ""), oneOf(t, "a.example", "b.example", "")
	return oneOf(t, func() Command {
		return HaveImage{Node: node, Key: key, Has: drawUniform(t, 2) == 0, Failed: drawUniform(t, 2) == 0, Reason: drawReason(t)}
	}, func() Command {
		return KeepImage{Key: key, Name: oneOf(t, "acts:1", "shop:7", ""), By: drawReason(t)}
	}, func() Command {
		return PutRegistry{Host: host, User: "bob", Secret: oneOf(t, "s1", "s2", ""), By: drawReason(t)}
	}, func() Command {
		return DropImage{Key: key, By: drawReason(t)}
	}, func() Command {
		return RemoveRegistry{Host: host, By: drawReason(t)}
	})()
}

// drawCertificates draws a command about certificates.
func drawCertificates(t *rapid.T, s *State) Command {
	if s.AtLevel() < 7 {
		return RemoveService{Name: "none"}
	}
	name := oneOf(t, "a.example", "b.example", "*.example", "A.example", "")
	pair := KeyPair{Chain: []byte(oneOf(t, "c1", "c2", "")), Key: oneOf(t, "k1", "k2", ""), Issuer: drawReason(t), From: 1, Until: oneOf[int64](t, 0, 9)}
	return oneOf(t, func() Command {
		return SetACME{ACME: ACME{Directory: oneOf(t, "https://a.example", "https://b.example", ""), Key: oneOf(t, "k1", "k2", ""), Mail: drawReason(t)}, By: drawReason(t)}
	}, func() Command {
		return PutCertificate{Names: oneOf(t, []string{name}, []string{"a.example", "b.example"}, []string{"b.example", "a.example"}), Pair: pair, By: drawReason(t)}
	}, func() Command {
		return RequestCertificate{Name: name, By: drawReason(t)}
	}, func() Command {
		return RemoveCertificate{Names: []string{name}, Reason: drawReason(t), By: drawReason(t)}
	}, func() Command {
		return BeginOrder{Name: name, Tries: drawUniform(t, 5), RetryAt: s.Stamp + 1000, Token: oneOf(t, "", "t1"), KeyAuthorization: "x"}
	}, func() Command {
		return EndOrder{Name: name, Pair: pair, RetryAt: s.Stamp + 1000, Reason: drawReason(t)}
	})()
}

func drawDNSCommand(t *rapid.T, s *State, node string) Command {
	zone := oneOf(t, "example", "a.example")
	login := DNSLogin{Provider: "cloudflare", Token: oneOf(t, "t1", "t2"), Zones: []DNSZone{{Name: zone}}}
	record := DNSRecord{Zone: zone, Name: "a.example", Addr: "192.0.2.1", Node: node, Status: oneOf(t, DNSPublished, DNSKept, DNSWithdrawing, DNSWithdrawn)}
	return oneOf[Command](t,
		SetDNSLogin{Login: oneOf(t, login, login, DNSLogin{}), Force: oneOf(t, true, false), By: "alice"},
		SetDNSAddresses{Node: node, Addrs: oneOf(t, nil, []string{record.Addr}), By: drawReason(t)},
		ReportDNS{Seen: maybeStale(t, s.DNS.Index), Records: oneOf(t, nil, []DNSRecord{record}), Problem: drawReason(t)})
}

func drawRebootCommand(t *rapid.T, s *State, node string) Command {
	id := oneOf(t, "r1", "r2", "")
	if s.Reboot.Active() && drawUniform(t, 4) > 0 {
		return AdvanceReboot{Seen: maybeStale(t, s.Changed), Waiting: oneOf(t, "", drawReason(t)), BootID: "b1", Resolved: oneOf(t, nil, []string{"p1"})}
	}
	return oneOf[Command](t,
		BeginReboot{Request: RebootRequest{ID: id, Nodes: oneOf(t, []string{node}, testNodes), DeadlineMS: 1000}, Accepted: []string{"p1", "p2"}, By: drawReason(t)},
		StopReboot{ID: id, Reason: RebootCanceled, AwaitBoot: oneOf(t, true, false), Node: oneOf(t, "", node)})
}

func drawPort(t *rapid.T) int {
	if drawUniform(t, 16) == 0 {
		return oneOf(t, 0, appspec.MaxPort, appspec.MaxPort+1)
	}
	return 8000 + drawUniform(t, 9)
}

func drawPutNode(t *rapid.T, id string) Command {
	addr := "10.0.0." + id[1:]
	if drawUniform(t, 4) == 0 {
		addr = oneOf(t, "10.0.0.1", "10.0.0.2", "10.0.0.9", "")
	}
	n := Node{ID: id, Addr: addr, RaftAddr: addr + ":7481", APIAddr: addr + ":7480", Version: oneOf(t, "1", "2")}
	if addr == "" {
		n.RaftAddr = ""
	}
	return PutNode{Node: n}
}

// drawRowCommand usually draws a plausible next command for a row, and sometimes an arbitrary one.
func drawRowCommand(t *rapid.T, s *State, c Container) Command {
	r := c.Row()
	r.Seen = maybeStale(t, r.Seen)
	r.Generation += uint64(oneOf(t, 0, 0, 0, 0, 0, 0, 0, 1))
	if s.AtLevel() >= ResilienceLevel && c.Observed == Running && drawUniform(t, 3) == 0 {
		return drawHealthCommand(t, s, r)
	}

	observe := func(of ...Phase) func() Command {
		return func() Command {
			return Observe{
				Node: oneOf(t, c.Node, c.Node, c.Node, "n1"), Service: c.Service, Number: c.Number, Generation: r.Generation,
				Created: oneOf(t, 0, c.Created, c.Created, c.Created-1), Phase: oneOf(t, of...),
				LocalAddr: oneOf(t, "", "172.17.0.2:8000"), PortTaken: drawUniform(t, 6) == 0, Reason: drawReason(t), Fingerprint: drawFingerprint(t, s),
				Completed: s.AtLevel() >= appspec.ComposeLevel && drawUniform(t, 3) == 0,
			}
		}
	}
	healthy := func() Command {
		silent := s.AtLevel() >= 3 && drawUniform(t, 4) == 0
		return SetStatus{Row: r, Status: oneOf(t, !c.Status, !c.Status, c.Status), Reason: drawReason(t), Silent: silent}
	}
	relaunch := func() Command {
		return Relaunch{Row: r, Node: oneOf(t, c.Node, oneOf(t, testNodes...)), Port: oneOf(t, c.Port, c.Port, drawPort(t)), Failures: drawUniform(t, 5), Reason: drawReason(t), Unfit: s.AtLevel() >= 4 && drawUniform(t, 4) == 0}
	}
	backOff := func() Command {
		return BackOff{Row: r, RetryAt: s.Stamp + 1000, Failures: drawUniform(t, 5), Reason: drawReason(t)}
	}
	drain := func() Command { return Drain{Row: r, Deadline: s.Stamp + 1000, Reason: drawReason(t)} }
	renew := func() Command {
		sv, _ := s.Service(c.Service)
		port := 0
		if s.AtLevel() >= appspec.ComposeLevel {
			port = oneOf(t, 0, drawPort(t))
		}
		return Renew{Port: port, Row: r, Node: oneOf(t, c.Node, oneOf(t, testNodes...)), Build: maybeStale(t, sv.Newest().Build), Deadline: s.Stamp + 1000, Reason: drawReason(t)}
	}
	stop := func() Command { return Stop{Row: r, Reason: drawReason(t)} }
	forget := func() Command { return Forget{Row: r, Reason: drawReason(t)} }
	anything := observe(Pending, Starting, Running, Stopped, Draining, "odd")
	next := []func() Command{observe(Starting, Running, Stopped), anything, healthy, relaunch, backOff, drain, renew, stop, forget}
	switch {
	case drawUniform(t, 4) == 0:
	case c.Desired != Running:
		next = []func() Command{observe(Stopped), stop, stop, forget}
	case c.Observed == Running:
		next = []func() Command{healthy, healthy, healthy, drain, renew, renew, relaunch, observe(Running, Stopped)}
	case c.Observed == Stopped:
		next = []func() Command{relaunch, relaunch, backOff, drain, renew, stop}
	default:
		next = []func() Command{observe(Starting, Running, Running, Running, Stopped)}
	}
	return oneOf(t, next...)()
}

// drawTakeTurns usually draws the node's next request. Otherwise it draws a repeated one (possibly
// with a different count), an old one, or the first of a new epoch.
func drawTakeTurns(t *rapid.T, s *State, service, node string) Command {
	l, _ := s.Lease(service, node)
	c := TakeTurns{Service: service, Node: node, Epoch: max(l.Epoch, 1), Seq: l.Seq + 1, Count: uint64(drawUniform(t, 40)), Served: uint64(drawUniform(t, 20))}
	if s.AtLevel() >= 10 {
		c.Ago = oneOf[uint32](t, 0, 0, 1, 7, 1000)
	}
	switch drawUniform(t, 10) {
	case 0, 1:
		c.Seq, c.Count = l.Seq, l.Count
	case 2:
		c.Seq = l.Seq
	case 3:
		c.Seq = l.Seq - min(l.Seq, 1)
	case 4:
		c.Epoch, c.Seq = c.Epoch+1, 1
	case 5:
		c.Epoch--
	}
	return c
}

// drawLog draws a log and the states that it produces; states[i] is the state before entry i. Half
// of the logs start with a running cluster.
func drawLog(t *rapid.T) (log []logEntry, states []*State) {
	s, stamp := &State{}, int64(1_000_000)
	apply := func(c Command) {
		e := logEntry{stamp, c}
		log, states = append(log, e), append(states, s)
		s, _, _ = Apply(s, uint64(len(log)), 1, e.stamp, e.cmd)
	}
	if drawUniform(t, 2) == 0 {
		for _, id := range testNodes[:3] {
			apply(drawPutNode(t, id))
		}
		if drawUniform(t, 3) == 0 {
			apply(SetLevel{Level: NewestLevel, Seen: s.Applied})
		}
		apply(PutService{Spec: drawLifecycle(t, s, drawSpec(t, "acts"))})
		for i, id := range testNodes[:3] {
			apply(Place{Service: "acts", Number: i + 1, Node: id, Port: 8000 + i})
		}
	}
	for range 20 + drawUniform(t, 100) {
		stamp += int64(drawUniform(t, 1500) - 50)
		if drawUniform(t, 40) == 0 {
			stamp += 100_000
		}
		apply(drawCommand(t, s))
	}
	return log, append(states, s)
}
