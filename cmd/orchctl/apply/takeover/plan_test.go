package takeover

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

var dbVolume = mount{Type: volumeMount, Name: "shop_db", Source: "/v/db", Destination: "/data", RW: true}

func running(project, service string, mounts ...mount) container {
	c := container{ID: project + service, Name: project + "_" + service + "_1", Image: "sha256:1", Mounts: mounts}
	c.State.Running, c.State.StartedAt = true, time.UnixMilli(1000)
	c.Config.Image = service
	c.Config.Labels = map[string]string{projectLabel: project, serviceLabel: service, oneOffLabel: "False",
		directoryLabel: "/srv/" + project}
	c.HostConfig.RestartPolicy.Name = "always"
	return c
}

func onPort443(c container) container {
	json.Unmarshal([]byte(`{"443/tcp": [{"HostPort": "443"}]}`), &c.HostConfig.PortBindings)
	return c
}

func shop() facts {
	return facts{
		project: "shop", composeProject: "shop",
		File: File{Services: []Service{
			{Origin: compose.Origin{Name: "db", Restart: "on-failure:3"},
				Spec: appspec.Spec{Image: "db", Volumes: []appspec.Volume{{Name: "db", Target: "/data"}}}},
			{Origin: compose.Origin{Name: "web", DependsOn: []string{"db"}}, Spec: appspec.Spec{Image: "web"}},
		}},
		old:    []container{running("shop", "db", dbVolume), running("shop", "web")},
		images: map[string]dockerImage{"sha256:1": {ID: "sha256:1"}, "sha256:2": {ID: "sha256:2"}},
		dockerVolumes: map[string]dockerVolume{"extra": {Driver: "local"},
			"shop_db": {Name: "shop_db", Driver: "local", Mountpoint: "/v/db"}},
		sizes: map[string]int64{"/v/db": blockSize, "/v/extra": blockSize},
	}
}

func behindProxy(change func(*container)) func(*facts) {
	return func(f *facts) {
		f.localNode = api.NodeInfo{ID: "n1", PortsDeferred: true}
		f.others = []container{onPort443(running("edge", "nginx"))}
		change(&f.others[0])
	}
}

func stopWith(policy string) func(*container) {
	return func(c *container) {
		c.State.Running, c.State.FinishedAt = false, time.UnixMilli(2000)
		c.HostConfig.RestartPolicy.Name = policy
	}
}

func TestPlanRefusesOrWarns(t *testing.T) {
	extra := mount{Type: volumeMount, Name: "extra", Source: "/v/extra", Destination: "/data/sub", RW: true}
	bind := mount{Type: bindMount, Source: "/srv/shop/conf", Destination: "/conf", RW: true}
	imported := func(mark fsm.TakeOver) func(*facts) {
		return func(f *facts) {
			f.volumes = []api.VolumeInfo{{Name: "db", Recorded: true, Status: api.VolumeReady, TakeOver: mark}}
		}
	}
	applied := func(mark fsm.TakeOver) func(*facts) {
		return func(f *facts) {
			imported(mark)(f)
			f.applied, f.old[0].State.Running, f.old[1].State.Running = true, false, false
			f.old[0].HostConfig.RestartPolicy.Name, f.old[1].HostConfig.RestartPolicy.Name = noRestart, noRestart
		}
	}
	appliedWithoutData := func(earlier record) func(*facts) {
		return func(f *facts) {
			applied(fsm.TakeOver{})(f)
			f.old, f.earlier = f.old[1:], earlier
		}
	}
	removedFromPort443 := func(target string, env ...string) func(*facts) {
		return func(f *facts) {
			c := onPort443(running("shop", "front", extra))
			c.Mounts[0].Destination, c.Config.Env = target, env
			f.old = append(f.old, c)
		}
	}
	for _, c := range []struct {
		name             string
		change           func(*facts)
		refusal, warning string
	}{
		{"nothing unusual", func(*facts) {}, "", ""},
		{"volume inside another", func(f *facts) { f.old[0].Mounts = []mount{dbVolume, extra} }, "at /data/sub", ""},
		{"empty volume", func(f *facts) { f.old[1].Mounts, f.sizes = []mount{extra}, nil }, "", "is empty"},
		{"scope node", func(f *facts) { f.Services[0].Spec.Volumes[0].Scope = appspec.ScopeNode }, "nothing would import", ""},
		{"replicas", func(f *facts) { f.Services[0].Spec.Scale.Max = 2 }, "{scope: cluster}", ""},
		{"volume driver", func(f *facts) { f.dockerVolumes["shop_db"] = dockerVolume{Driver: "nfs"} }, "has a driver", ""},
		{"two sources", func(f *facts) {
			f.old = append(f.old, running("shop", "db", mount{Type: bindMount, Source: "/x", Destination: "/data"}))
		}, "would get both", ""},
		{"removed service", func(f *facts) { f.old = append(f.old, running("shop", "queue", extra)) },
			"add service queue", "nothing replaces it"},
		{"replaced Traefik", removedFromPort443("/letsencrypt"), "", "with the proxy"},
		{"replaced Caddy", removedFromPort443("/data", "CADDY_VERSION=v2"), "", "with the proxy"},
		{"site of a Caddy", removedFromPort443("/srv", "CADDY_VERSION=v2"), "add service front", "nothing replaces it"},
		{"renamed application", removedFromPort443("/var/www/html"), "add service front", "nothing replaces it"},
		{"application with Caddy's path", removedFromPort443("/data"), "add service front", "nothing replaces it"},
		{"target with other data", imported(fsm.TakeOver{}), "already has data", ""},
		{"target of another project", imported(fsm.TakeOver{Project: "blog"}), "already has data", ""},
		{"target that was mounted", imported(fsm.TakeOver{Project: "shop", Mounted: true}), "already has data", ""},
		{"target of an unfinished run", imported(fsm.TakeOver{Project: "shop"}), "", ""},
		{"repeat of step 5", applied(fsm.TakeOver{Project: "shop", LastStart: 1000}), "", ""},
		{"old writes since step 5", applied(fsm.TakeOver{Project: "shop", LastStart: 999}), "have run since", ""},
		{"plain apply before", applied(fsm.TakeOver{}), "not from a take-over", ""},
		{"advice to begin again", applied(fsm.TakeOver{}), "'orchctl volume rm NAME', and repeat", ""},
		{"restart policy is on", func(f *facts) {
			applied(fsm.TakeOver{Project: "shop", LastStart: 1000})(f)
			f.old[1].HostConfig.RestartPolicy.Name = "always"
		}, "restart policy always", ""},
		{"no data, stopped by hand", appliedWithoutData(nil), "no take-over has stopped", ""},
		{"no data, repeat of step 5", appliedWithoutData(record{"shopweb": {Running: true}}), "", ""},
		{"both run", func(f *facts) { f.applied = true }, "runs too", ""},
		{"other writer", func(f *facts) { f.others = []container{running("blog", "cron", dbVolume)} },
			"blog_cron_1 of Compose project blog also uses", ""},
		{"other reader", func(f *facts) { f.others = []container{running("blog", "cron", mount{Source: "/v/db"})} },
			"", "blog_cron_1"},
		{"port on a node", func(f *facts) {
			f.others = []container{onPort443(running("edge", "traefik"))}
			f.localNode = api.NodeInfo{ID: "n1", PortsDeferred: true}
		}, "project edge holds port 443", ""},
		{"proxy that must stay stopped", behindProxy(func(*container) {}),
			"docker update --restart=no edge_nginx_1 && docker stop edge_nginx_1", ""},
		{"stopped proxy that returns", behindProxy(stopWith("always")), "at the next boot", ""},
		{"proxy that returns to an open port", func(f *facts) {
			behindProxy(stopWith("always"))(f)
			f.localNode.PortsDeferred = false
		}, "at the next boot", ""},
		{"stopped proxy that stays so", behindProxy(stopWith("unless-stopped")), "", ""},
		{"site without hosts", func(f *facts) { f.proxy = running("edge", "nginx") }, "", "no service has hosts"},
		{"port of a program", func(f *facts) { f.busyPorts = []int{443} }, "a program on this server holds port 443", ""},
		{"snap", func(f *facts) { f.nodes = []api.NodeInfo{{ID: "n2", EngineConfined: true}} }, "n2 has Docker as a snap", ""},
		{"other architecture", func(f *facts) {
			f.architecture, f.images["sha256:1"] = "arm64", dockerImage{ID: "sha256:1", Architecture: "amd64"}
		}, "built for amd64, but the nodes are arm64: move to amd64", ""},
		{"attached unit", func(f *facts) { f.attached = []composeProcess{{unit: "shop.service", command: "up"}} },
			"/run/systemd/system/shop.service.d/take-over.conf", ""},
		{"attached process", func(f *facts) { f.attached = []composeProcess{{pid: "7", command: "up"}} },
			"\n  systemctl daemon-reload && systemctl stop UNIT.service", ""},
		{"moved file", func(f *facts) {
			f.old[1].Mounts, f.missingPaths = []mount{{Type: bindMount, Source: "/app.db"}}, []string{"/app.db"}
		}, "mounts /app.db, which no longer exists", ""},
		{"failing container", func(f *facts) { f.old[1].State.Restarting = true }, "", "is failing under Compose"},
		{"database of another project", func(f *facts) {
			f.others = []container{running("shared", "pg")}
			json.Unmarshal([]byte(`{"back": {"Aliases": ["pg"]}}`), &f.others[0].NetworkSettings.Networks)
			json.Unmarshal([]byte(`{"back": {"Aliases": ["web"]}}`), &f.old[1].NetworkSettings.Networks)
			f.Services[1].Spec.SecretEnv = map[string]string{"URL": "postgres://shop@pg:5432"}
		}, "", "URL names container shared_pg_1"},
		{"port elsewhere", func(f *facts) { f.others = []container{onPort443(running("edge", "traefik"))} }, "", ""},
		{"one-off container", func(f *facts) { f.others = []container{running("shop", "web")} }, "still runs", ""},
		{"edited image", func(f *facts) { f.Services[0].Spec.Image = "db:2" }, "the file has db:2", ""},
		{"two versions", func(f *facts) {
			f.old = append(f.old, running("shop", "web"))
			f.old[2].Image = "sha256:2"
		}, "different versions", ""},
		{"directory left out", func(f *facts) { f.old[1].Mounts = []mount{bind} }, "", "is left out"},
		{"directory copied", func(f *facts) {
			f.old[1].Mounts, f.Services[1].Spec.Bundles = []mount{bind}, []appspec.Bundle{{Target: "/conf"}}
		}, "", "becomes a copy"},
		{"large layer", func(f *facts) { f.old[1].SizeRw = 2 * largeLayer }, "", "written 20MB"},
		{"variables", func(f *facts) {
			f.old[1].Config.Env = []string{"SAME=1", "GONE=hunter2", "KEY=hunter2"}
			f.Services[1].Spec.SecretEnv = map[string]string{"SAME": "1", "KEY": "hunter3", "NEW": "1"}
		}, "", "shop_web_1: GONE, KEY, NEW\n"},
		{"certificates", func(f *facts) {
			f.Services[1].Spec.Hosts = []string{"a.example.com", "example.com"}
			f.certificates = []api.CertificateInfo{{State: "valid", Names: []string{"*.example.com"}}}
		}, "", "yet for example.com, so"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := shop()
			c.change(&f)
			p := newPlan(f)
			if err := p.err(); (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("refusal = %v, want %q", err, c.refusal)
			}
			warnings := strings.Join(p.Warnings, "\n") + "\n"
			if (p.Warnings == nil) != (c.warning == "") || !strings.Contains(warnings, c.warning) {
				t.Errorf("warnings = %q, want %q", warnings, c.warning)
			}
		})
	}
}

func TestVolumeOfServiceWithoutContainerIsImported(t *testing.T) {
	f := shop()
	f.old, f.DockerVolumes = f.old[1:], map[string]string{"db": "shop_db"}
	if im := newPlan(f).ImportOf("db"); im == nil || im.Path != "/v/db" {
		t.Errorf("import = %+v, want one of /v/db", im)
	}
}

func TestWayBackAfterKillStartsOnlyWhatRan(t *testing.T) {
	f := shop()
	f.localNode.ID, f.earlier = "n1", record{}
	migration := running("shop", "migrate")
	migration.State.Running, migration.HostConfig.RestartPolicy.Name = false, ""
	f.old = append(f.old, migration, onPort443(running("shop", "caddy")))
	for i, c := range f.old {
		f.earlier[c.ID] = f.earlier.stateOf(c)
		f.old[i].State.Running, f.old[i].HostConfig.RestartPolicy.Name = false, noRestart
	}
	want := strings.Join([]string{":\n    orchctl down -p shop --yes --context prod", api.DeferPortsCommand,
		"docker update --restart=always shop_caddy_1 shop_web_1", "docker update --restart=on-failure:3 shop_db_1",
		"docker start shop_db_1", "docker start shop_web_1", "docker start shop_caddy_1"}, " &&\n    ")
	m := &Move{facts: f, config: Config{ConnectionFlags: []string{"--context", "prod"}}}
	if got := m.describeWayBack(idsOf(f.old), true); !strings.HasSuffix(got, want) {
		t.Errorf("way back = %s\nwant%s", got, want)
	}
}

func TestWayBackReturnsPorts(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	f := shop()
	behindProxy(stopWith(noRestart))(&f)
	f.earlier = record{"shopweb": {PortsDeferred: true}}
	wayBack := func() string {
		f.proxy = f.findProxy()
		return (&Move{facts: f}).describeWayBack(idsOf(f.old), true)
	}

	want := api.DeferPortsCommand + " &&\n    docker update --restart=always edge_nginx_1 &&\n    docker start edge_nginx_1"
	if got := wayBack(); !strings.HasSuffix(got, want) {
		t.Errorf("way back = %s\nwant it to end with %s", got, want)
	}

	path, _ := recordPath("edge")
	if err := (record{"edgenginx": {StartedAt: f.others[0].State.StartedAt}}).write(path); err != nil {
		t.Fatal(err)
	}
	if got := wayBack(); strings.Contains(got, "nginx") || !strings.Contains(got, api.DeferPortsCommand) {
		t.Errorf("way back = %s\nwant it to free the ports, and to start no container of a project that has moved", got)
	}
}

func TestStoppedProxyOnASharedNetworkCounts(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	f := shop()
	behindProxy(stopWith(noRestart))(&f)
	f.localNode.PortsDeferred = false

	if got := f.findProxy(); got.ID != "" {
		t.Errorf("proxy = %s, want none without a shared network", got.Name)
	}

	edge := map[string]struct{ Aliases []string }{"edge": {}}
	f.others[0].NetworkSettings.Networks = edge
	f.old[1].NetworkSettings.Networks = edge

	if got := f.findProxy(); got.Name != "edge_nginx_1" {
		t.Errorf("proxy = %q, want edge_nginx_1", got.Name)
	}
}

func TestWayBackCreatesRemovedContainers(t *testing.T) {
	m := &Move{facts: shop()}
	m.facts.old[0].Config.Labels[filesLabel] = "/srv/a.yaml,/srv/b c.yaml"

	const want = ":\n    docker compose -p shop --project-directory '/srv/shop' -f '/srv/a.yaml' -f '/srv/b c.yaml' up -d"
	if got := m.describeWayBack([]string{"shopdb"}, false); !strings.HasSuffix(got, want) {
		t.Errorf("way back = %s\nwant%s", got, want)
	}
}

func TestPortOfAnotherProgramIsBusy(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	f := shop()
	f.localNode = api.NodeInfo{ID: "n1", Addr: "127.0.0.1"}
	f.Services[1].Spec.PublicPort = l.Addr().(*net.TCPAddr).Port
	if busy := f.findBusyPorts(); len(busy) != 1 {
		t.Errorf("busy ports = %v, want that of %s", busy, l.Addr())
	}
}

func TestFindProject(t *testing.T) {
	all := []container{running("shop", "web"), running("blog", "web"), running("staging", "web")}
	all[2].Config.Labels[directoryLabel] = "/srv/shop"
	for _, c := range []struct{ name, dir, want string }{
		{"shop", "/srv/shop", "shop <nil>"},
		{"renamed", "/srv/blog", "blog <nil>"},
		{"renamed", "/srv/shop", "choose one with -p"},
		{"shop", "/srv/copy", "was started in /srv/shop"},
		{"wiki", "/srv/wiki", "has no container"},
	} {
		got := fmt.Sprintln(findProject(all, c.name, func(dir string) bool { return dir == c.dir }))
		if !strings.Contains(got, c.want) {
			t.Errorf("project %s in %s = %q, want %q", c.name, c.dir, got, c.want)
		}
	}
}
