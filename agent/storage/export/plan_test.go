package export

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

// twoProjects have the same names in their files.
func twoProjects(t *testing.T) (*state, []restic.Snapshot) {
	old := newState(t, oldCluster, "n1", "n2")
	old.deploy(service("blog", "web", volume("store")))
	shop := service("shop", "shop-web", volume("shop-store"))
	shop.Separated = appspec.Separated{Services: map[string]string{"web": "shop-web"}, Volumes: map[string]string{"store": "shop-store"}}
	old.do(fsm.PutProject{Name: "shop", Isolated: true})
	old.deploy(shop)
	return old, []restic.Snapshot{backup("store", 1), backup("shop-store", 2), backup("store", 61)}
}

func TestRestoreCanBeRepeatedAfterAnyCommand(t *testing.T) {
	old, backups := twoProjects(t)
	want := fmt.Sprintf("shop-web web shop/shop-store=%s blog/store=%s", backups[1].ID, backups[0].ID)
	for done, total := 0, 1; done <= total; done++ {
		s := newState(t, "ffff0000", "a", "b", "c")
		commands := s.plan(old, api.ClusterRestoreRequest{}, backups...).commands()
		total = len(commands)
		for _, c := range commands[:done] {
			s.do(c)
			for _, sv := range s.Services {
				if r, _ := s.Volume(sv.Spec.Volumes[0].Name); !sv.Stopped && r.Node == "" {
					t.Fatalf("after %T, %s runs without its data", c, sv.Name)
				}
			}
		}
		s.do(s.plan(old, api.ClusterRestoreRequest{}, backups...).commands()...)
		if got := s.summary(); got != want || !s.IsIsolated("shop") || s.SeparatedNames("shop").Volumes["store"] != "shop-store" || s.Volumes[0].Node == s.Volumes[1].Node {
			t.Errorf("repeated after %d commands: %s with %+v, want %s, isolated and on two nodes", done, got, s.Volumes, want)
		}
		if again := s.plan(old, api.ClusterRestoreRequest{}, backups...).commands(); len(again) > 0 {
			t.Errorf("a third restore proposes %+v, want nothing", again)
		}
	}
}

func TestRestoreReplacesNothing(t *testing.T) {
	old, backups := twoProjects(t)
	renamed := service("blog", "blog-web")
	renamed.Separated.Services = map[string]string{"web": "blog-web"}
	for name, tt := range map[string]struct {
		existing      appspec.Spec
		want, problem string
	}{
		"its own service":           {service("blog", "web", volume("store")), "web blog/store=test", "volume store"},
		"another project's service": {service("wiki", "web"), "web blog/store=" + backups[0].ID, "this cluster has another service of that name"},
		"itself under another name": {renamed, "blog-web blog/store=" + backups[0].ID, "under another name"},
		"another project's volume":  {service("wiki", "wiki", volume("store")), "wiki wiki/store=test", "service web cannot return: another project"},
	} {
		s := newState(t, "ffff0000", "a")
		s.deploy(tt.existing)
		p := s.plan(old, api.ClusterRestoreRequest{Project: "blog"}, backups...)
		if s.do(p.commands()...); s.summary() != tt.want {
			t.Errorf("beside %s: %s, want %s", name, s.summary(), tt.want)
		}
		wantText(t, "the projects beside "+name, p.report.Projects, tt.problem)
	}

	s := newState(t, "ffff0000", "a")
	wantText(t, "the next steps for one project", s.plan(old, api.ClusterRestoreRequest{Project: "shop"}, backups...).nextSteps(nil, ""), "other projects: blog.")
	s.deploy(service("shop", "other"))
	p := s.plan(old, api.ClusterRestoreRequest{Project: "shop"}, backups...)
	if len(p.commands()) > 0 {
		t.Errorf("an isolated project is restored into an open one: %+v", p.commands())
	}
	wantText(t, "what is lost", p.report.Lost, "project shop")
}

func TestServicesWithoutTheirDataStayStopped(t *testing.T) {
	dumped, replicated := volume("dumped"), volume("members")
	dumped.Backup.Dump = []string{"dump"}
	replicated.Scope, replicated.IfLost, replicated.Backup = appspec.ScopeReplica, appspec.IfLostBegin, &appspec.Backup{Dump: []string{"dump"}, RestoreHint: "load {id}"}
	web, pinned, mounting := service("a", "web"), service("a", "pinned", volume("pinned")), service("a", "mounting")
	web.DependsOn, pinned.Nodes = map[string]string{"db": appspec.ConditionStarted}, map[string]string{"disk": "ssd"}
	mounting.Mounts = []appspec.Mount{{Source: "/srv/files", Target: "/files", Writable: true}}
	old := newState(t, oldCluster, "n1")
	for _, spec := range []appspec.Spec{
		web, service("a", "db", dumped), service("a", "patroni", replicated), service("a", "lost", volume("lost")), pinned, mounting,
		service("a", "etcd", appspec.Volume{Name: "etcd", Target: "/d", Scope: appspec.ScopeReplica,
			IfLost: appspec.IfLostBegin}),
		service("a", "cache", appspec.Volume{Name: "cache", Target: "/d", Scope: appspec.ScopeNode}),
		service("a", "off"),
		service("a", "undumped", appspec.Volume{Name: "undumped", Target: "/d", Scope: appspec.ScopeReplica, IfLost: appspec.IfLostBegin, Backup: replicated.Backup}),
	} {
		old.deploy(spec)
	}
	old.do(fsm.StopService{Service: "off", Stopped: true})
	backups := []restic.Snapshot{backup("dumped", 1), backup("members", 1), backup("pinned", 1), backup("lost", 1)}
	backups[0].Dump, backups[1].Dump, backups[3].Cluster = true, true, "another"

	s := newState(t, "ffff0000", "x")
	for range 2 {
		p := s.plan(old, api.ClusterRestoreRequest{}, backups...)
		if s.do(p.commands()...); s.summary() != "cache etcd a/dumped= a/lost= a/pinned=" {
			t.Fatalf("after the restore: %s, want only cache and etcd running, and no data", s.summary())
		}
		wantText(t, "the next steps", p.nextSteps(nil, ""), `"load `+backups[1].ID[:8]+`"`, "orchctl label NODE disk=ssd", "/srv/files",
			"[orchctl -p '' volume move lost x --abandon-data orchctl -p '' start lost]",
			"start db orchctl -p '' volume restore dumped --from "+backups[0].ID[:8]+" --stdout | orchctl -p '' exec -i db -- YOUR-DATABASE-CLIENT orchctl -p '' volume backup dumped]",
			"[orchctl -p '' start web]")
	}
	rehearsal := newState(t, "ffff0000", "x").plan(old, api.ClusterRestoreRequest{Rehearse: true}, backups...)
	wantText(t, "the rehearsal", fmt.Sprint(rehearsal.nextSteps(nil, ""), rehearsal.report), `"load `+backups[1].ID[:8]+`"`, "the dump of dumped is not tested")
	for _, name := range []string{"db", "web", "undumped", "patroni", "lost", "mounting", "off"} {
		if sv, _ := s.Service(name); sv.StartPending {
			t.Errorf("the next apply would start %s", name)
		}
	}
	s.do(fsm.ImportVolume{Key: "dumped", Node: "x", Incoming: "empty"}, fsm.StopService{Service: "db"})
	wantText(t, "the next steps once db runs", s.plan(old, api.ClusterRestoreRequest{}, backups...).nextSteps(nil, ""),
		"volume restore dumped --from "+backups[0].ID[:8]+" --stdout", "Service web is still stopped")
	s.do(fsm.LabelNode{ID: "x", Set: map[string]string{"disk": "ssd"}})
	s.do(s.plan(old, api.ClusterRestoreRequest{}, backups...).commands()...)
	wantText(t, "the cluster once it has the label", s.summary(), "cache db etcd pinned ", "a/pinned="+backups[2].ID)
}

func TestOnlyServicesThatShouldRunAreReportedAsStopped(t *testing.T) {
	old, s := newState(t, oldCluster, "n1"), newState(t, "ffff0000", "x")
	old.deploy(service("a", "db", volume("data")))
	old.deploy(service("a", "off", volume("unused")))
	old.deploy(service("a", "web"))
	old.do(fsm.StopService{Service: "off", Stopped: true})

	restore := func(when string, want ...string) {
		t.Helper()
		p := s.plan(old, api.ClusterRestoreRequest{})
		s.do(p.commands()...)
		if !slices.Equal(p.report.Stopped, want) {
			t.Errorf("stopped %s = %q, want %q", when, p.report.Stopped, want)
		}
	}
	restore("without backups", "db")

	s.do(fsm.ImportVolume{Key: "data", Node: "x", Incoming: "empty"})
	restore("once the volume has a node", "db")

	s.do(fsm.StopService{Service: "db"})
	restore("once db is started")

	s.do(fsm.EndRollout{Service: "web", Revision: 1, Outcome: fsm.Good}, fsm.StopService{Service: "web", Stopped: true})
	restore("after the user has stopped web")
}

func TestOneHintStandsForAllDumpsOfAService(t *testing.T) {
	one, all := volume("one"), volume("all")
	one.Backup.Dump, all.Backup = []string{"dump"}, &appspec.Backup{Dump: []string{"dump"}, RestoreHint: postgresHint}
	old, s := newState(t, oldCluster, "n1"), newState(t, "ffff0000", "x")
	old.deploy(service("postgres", "db", one, all))
	backups := []restic.Snapshot{backup("one", 1), backup("all", 1)}
	backups[0].Dump, backups[1].Dump = true, true
	for _, when := range []string{"at first", "once the service runs"} {
		steps := fmt.Sprint(s.plan(old, api.ClusterRestoreRequest{}, backups...).nextSteps(nil, ""))
		if !strings.Contains(steps, "orchctl postgres recover --from "+backups[1].ID[:8]) || strings.Contains(steps, "YOUR-DATABASE-CLIENT") {
			t.Errorf("next steps %s = %s, want only the hint", when, steps)
		}
		s.deploy(service("postgres", "db", one, all))
	}
}

func TestVolumesOfOneServiceReturnFromOneMoment(t *testing.T) {
	old := newState(t, oldCluster, "n1")
	old.deploy(service("a", "db", volume("data"), volume("wal")))
	p := newState(t, "ffff0000", "x", "y").plan(old, api.ClusterRestoreRequest{}, backup("data", 1), backup("data", 5), backup("wal", 5))
	if len(p.restores) != 1 || p.restores[0].Volumes[0].From.Backup != backup("data", 5).ID || !p.report.Projects[0].Data.Equal(backup("wal", 5).At) {
		t.Errorf("restores = %+v, want one of the backups that were made together", p.restores)
	}
	p = newState(t, "ffff0000", "x").plan(old, api.ClusterRestoreRequest{}, backup("data", 1), backup("data", 900), backup("wal", 900))
	wantText(t, "the plan if one volume's backups have failed for long", fmt.Sprint(p.restores, p.report.Projects), backup("data", 1).ID, "no backup from the same moment")
}

func TestBackupsOfAnEarlierVolumeAreNotRestored(t *testing.T) {
	earlier, own := backup("store", 1), backup("store", 2)
	earlier.Series, earlier.Copy = 3, 3
	src := source{export: export{Cluster: oldCluster}, backups: []restic.Snapshot{earlier, own}}
	for _, v := range []exportedVolume{{Key: "store", Series: own.Series}, {Key: "store", Since: 10}} {
		if got := src.backupsOf(v); !slices.Equal(got, []restic.Snapshot{own}) {
			t.Errorf("backups of %+v = %+v, want only its own", v, got)
		}
	}
}

func TestReplicasWaitForEnoughNodes(t *testing.T) {
	data := volume("data")
	data.Scope = appspec.ScopeReplica
	spec := service("a", "db", data)
	spec.Scale.Min, spec.Scale.Max = 2, 2
	old, s := newState(t, oldCluster, "n1", "n2"), newState(t, "ffff0000", "x")
	old.deploy(spec)
	backups := []restic.Snapshot{backup("data.1", 1), backup("data.2", 1)}
	p := s.plan(old, api.ClusterRestoreRequest{}, backups...)
	s.do(p.commands()...)
	wantText(t, "the report on one node", p.report, "volume data.2 has no node", "Stopped:[db]")
	s.do(fsm.PutNode{Node: fsm.Node{ID: "y", Addr: "y", APIAddr: "y:1", RaftAddr: "y:2"}})
	s.do(s.plan(old, api.ClusterRestoreRequest{}, backups...).commands()...)
	wantText(t, "the cluster with two nodes", s.summary(), "db a/data.1="+backups[0].ID+" a/data.2="+backups[1].ID)
}

func TestRepeatedRestoreKeepsReplicasApart(t *testing.T) {
	data := volume("data")
	data.Scope = appspec.ScopeReplica
	spec := service("a", "db", data)
	spec.Scale.Min, spec.Scale.Max = 2, 2
	old, s := newState(t, oldCluster, "n1", "n2"), newState(t, "ffff0000", "x", "y")
	old.deploy(spec)
	backups := []restic.Snapshot{backup("data.1", 1), backup("data.2", 1)}
	p := s.plan(old, api.ClusterRestoreRequest{}, backups...)
	p.restores[0].Request = "interrupted"
	s.do(append(p.prepare, p.putService(p.services[0]), p.restores[0])...)
	if again := s.plan(old, api.ClusterRestoreRequest{}, backups...).restores; len(again) != 2 || again[0].Node == again[1].Node {
		t.Errorf("restores = %+v, want two on different nodes", again)
	}
}

func TestVolumesThatAreNewerThanTheExportReturn(t *testing.T) {
	old, backups := twoProjects(t)
	old.Backups = []fsm.BackupRecord{{Key: "store", History: fsm.BackupHistory{Series: 500}}}
	recreated, added := backup("store", -9000), backup("orders", -9000)
	recreated.Series, recreated.Project, added.Project = 900, "blog", "shop"
	s := newState(t, "ffff0000", "x")
	p := s.plan(old, api.ClusterRestoreRequest{}, append([]restic.Snapshot{recreated, added}, backups...)...)
	s.do(p.commands()...)
	wantText(t, "the restore", fmt.Sprint(s.summary(), p.report.Warnings, p.exports), "blog/store="+recreated.ID, "shop/orders="+added.ID, "older than the backups", "] false")
}

func TestProjectsThatShareAVolumeReturnInAnyOrder(t *testing.T) {
	old, s := newState(t, oldCluster, "n1"), newState(t, "ffff0000", "x")
	shared := volume("store")
	old.deploy(service("a", "owner", shared))
	shared.Backup = nil
	old.deploy(service("b", "guest", shared))
	for _, project := range []string{"b", "a"} {
		s.do(s.plan(old, api.ClusterRestoreRequest{Project: project}, backup("store", 1)).commands()...)
	}
	wantText(t, "the cluster", s.summary(), "guest owner ", "store="+backup("store", 1).ID)
}

func TestRehearsalStartsNothingAndReachesNothing(t *testing.T) {
	old := stateWithSecrets(t)
	checked := volume("checked")
	checked.Backup.Verify = []string{"check"}
	old.deploy(service("a", "db", checked))
	s := newState(t, "ffff0000", "x")
	p := s.plan(old, api.ClusterRestoreRequest{Rehearse: true}, backup("checked", 1))
	s.do(p.commands()...)
	if s.summary() != "a/checked="+backup("checked", 1).ID || len(p.verify) != 1 || len(s.Certificates) != 1 || len(s.Registries) != 1 {
		t.Errorf("the rehearsal has %s and verifies %+v, want the volume, no service, the certificate and the login", s.summary(), p.verify)
	}
	if s.ACME.Directory != "" || s.DNS.Login.Token != "" || len(s.Notifications.Targets) > 0 {
		t.Errorf("the rehearsal has %+v, %+v and %+v, want none", s.ACME, s.DNS, s.Notifications)
	}

	s = newState(t, "ffff0000", "x")
	p = s.plan(old, api.ClusterRestoreRequest{})
	if s.do(p.commands()...); s.ACME.Directory == "" || s.DNS.Login.Token == "" || len(s.Notifications.Targets) != 1 || len(p.verify) > 0 {
		t.Errorf("a restore has the settings %v, want all", p.report.Settings)
	}
	wantText(t, "the next steps", p.nextSteps([]string{"192.0.2.7"}, "/mnt/my backups"), "orchctl grant ci --role deploy --previews-of shop --project shop]",
		"*.previews.example, shop.example to the new nodes (192.0.2.7", "RESTIC_REPOSITORY='/mnt/my backups'", "--tag cluster="+oldCluster)
}

func TestVolumesReturnWithoutAnExport(t *testing.T) {
	named, dump := backup("shop-store", 1), backup("db", 1)
	named.Project, dump.Dump = "shop", true
	backups := []restic.Snapshot{named, dump, backup("store", 2)}
	s := newState(t, "ffff0000", "x")
	p := &restorePlan{source: source{export: exportFromBackups(backups, oldCluster), backups: backups}, before: s.State}
	if err := p.make(); err != nil {
		t.Fatal(err)
	}
	if s.do(p.commands()...); s.summary() != fmt.Sprintf("shop/shop-store=%s /store=%s", named.ID, backups[2].ID) {
		t.Errorf("after the restore: %s, want both volumes, and an owner only where the backup names one", s.summary())
	}
	wantText(t, "the report", p.report, "volume restore db --from "+dump.ID[:8]+" --stdout")

	s = newState(t, "ffff0000", "x")
	s.do(fsm.PutService{Spec: service("wiki", "wiki", volume("store"), volume("shop-store")), Stopped: true})
	p = &restorePlan{source: source{export: exportFromBackups(backups, oldCluster), backups: backups}, before: s.State}
	if err := p.make(); err != nil || len(p.restores) > 0 {
		t.Errorf("restores = %+v, %v; want none into another project's volumes", p.restores, err)
	}
}

func TestChooseCluster(t *testing.T) {
	of := func(clusters ...string) (inventory restic.Inventory) {
		for _, cluster := range clusters {
			inventory.Backups = append(inventory.Backups, restic.Snapshot{Cluster: cluster, At: noon})
		}
		return inventory
	}
	for _, tt := range []struct {
		inventory    restic.Inventory
		prefix, want string
	}{
		{of("aa11", "own"), "", "aa11 <nil>"},
		{restic.Inventory{Streams: []restic.Stream{{At: noon, Tags: []string{"cluster=aa11"}}}}, "", "aa11 <nil>"},
		{of("aa11", "bb22"), "", "choose one with --cluster"},
		{of("aa11", "bb22"), "bb", "bb22 <nil>"},
		{of("aa11"), "cc", "has only backups of\n  aa11"},
		{of("aa11", "own"), "own", "orchctl volume restore"},
		{of(), "", "found no backup"},
	} {
		cluster, err := chooseCluster(tt.inventory, "own", tt.prefix)
		wantText(t, fmt.Sprintf("the choice of %q", tt.prefix), fmt.Sprint(cluster, " ", err), tt.want)
	}
}
