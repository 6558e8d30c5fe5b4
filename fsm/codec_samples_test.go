package fsm

import (
	"maps"

	"orch/fsm/appspec"
)

// samples returns every kind of command, with each field set in at least one. A new field gets a
// new sample; released ones must not change.
func samples() map[string]Command {
	r := Row{Service: "acts", Number: 3, Generation: 2, Seen: 41}
	spec := appspec.Spec{
		Name: "acts", Image: "acts:1", Command: []string{"--x"}, Env: map[string]string{"A": "1", "B": "2"}, User: "10001:10001",
		Volumes: []appspec.Volume{{Name: "acts", Target: "/data"}}, ExposeInternal: true, DebugHeaders: true,
	}.WithDefaults()
	second := spec // with the fields of level 2
	second.Health.Host = "acts.example"
	third := spec // with the fields of level 3
	third.Health.Silence, third.Rollout.Steady = appspec.Duration(45e9), appspec.Duration(20e9)
	fourth := spec // with the fields of level 4
	fourth.Volumes = []appspec.Volume{{Name: "db", Target: "/data", IfLost: appspec.IfLostWait}}
	fifth := spec // with the fields of level 5
	fifth.Pull = appspec.PullAlways
	sixth := spec // with the fields of level 6
	sixth.Hosts, sixth.Routes = []string{"shop.example.com", "*.shop.example.com"}, []string{"/", "/cart"}
	seventh := spec // with the fields of level 7
	seventh.Entrypoint, seventh.WorkingDir, seventh.StopSignal = []string{"/acts", "--y"}, "/srv", "SIGQUIT"
	seventh.Tmpfs, seventh.ReadOnly, seventh.Capabilities = []string{"/run"}, new(bool), []string{"CHOWN", "SETUID"}
	seventh.StripPrefix = true
	seventh.Labels = map[string]string{"team": "photos"}
	eighth := spec // with the fields of level 8
	eighth.Protocol, eighth.PublicPort, eighth.Routes = appspec.TCP, 5432, nil
	eighth.Health.Type, eighth.Health.Command, eighth.Health.Interval = appspec.HealthCommand, []string{"pg_isready"}, appspec.Duration(5e9)
	eighth.Nodes, eighth.Scale.PerNode, eighth.Scale.Count, eighth.Project = map[string]string{"disk": "ssd"}, 2, appspec.AllRequests, "shop"
	eighth.Files = []appspec.File{{Target: "/etc/db.conf", Content: "port = 5432\n"}, {Target: "/run/secrets/key", Content: "sealed:AQID", Encoding: appspec.Base64, Secret: true, Executable: true}}
	eighth.Headers, eighth.Redirect, eighth.Page = map[string]string{"X-Frame-Options": "DENY"}, map[string]string{"/old": "/new"}, "<p>Soon"
	eighth.Before = []string{"/acts", "migrate"}
	eighth.Mounts = []appspec.Mount{{Source: "/srv/www", Target: "/www", Writable: true}}
	ninth := spec // with the fields of level 9
	ninth.Scale.InFlight, ninth.Scale.CPU, ninth.Scale.RequestsPerContainer = 8, 70, 0
	eleventh := spec // with the fields of level 11
	eleventh.Volumes, eleventh.Rollout.Order = []appspec.Volume{{Name: "db", Target: "/data",
		Scope: appspec.ScopeCluster}}, appspec.StopFirst
	hidden := spec
	hidden.Private, hidden.Routes = true, nil
	pair := KeyPair{Chain: []byte{0x30, 2}, Key: "sealed:AQID", Issuer: "Test CA", From: 1_700_000_000_000, Until: 1_707_776_000_000}
	acme := ACME{Directory: "https://acme.example/dir", Roots: []byte("PEM"), Mail: "ops@shop.example", Key: "sealed:AQIE", Since: 1_700_000_000_000, By: "alice"}
	secret := spec
	secret.SecretEnv = map[string]string{"DSN": "sealed:AQID"}
	authority := Authority{Digest: "5fe1", Cert: []byte{0x30, 1}, Key: []byte{1, 2}, Since: 1_700_000_000_000}
	gossip := GossipKey{ID: "a1", Key: []byte{1, 3}, Since: 1_700_000_000_000}
	token := JoinToken{Digest: "d16e", Secret: []byte{1, 4}, Expires: 1_700_086_400_000, Uses: 16, Since: 1_700_000_000_000}
	all := map[string]Command{
		"01-init-cluster":    InitCluster{ClusterID: "fd59c3aadec0714532edbfc99f35bd58"},
		"02-put-node":        PutNode{Node: Node{ID: "n1", Addr: "10.0.0.1", APIAddr: "10.0.0.1:7480", RaftAddr: "10.0.0.1:7481", GossipAddr: "10.0.0.1:7482", ProxyAddr: "10.0.0.1:80", Version: "1.0"}},
		"03-set-node-status": SetNodeStatus{ID: "n1", Seen: 7, Status: NodeDead, Reason: "gossip says dead"},
		"04-remove-node":     RemoveNode{ID: "n1"},
		"05-put-service":     PutService{Spec: spec, Seen: 5},
		"05-put-service-of":  PutService{Spec: spec, Base: 4, Restart: "b1946ac92492d234", ImageID: "sha256:17fd", By: "deploy-1", Why: "release 2"},
		"06-remove-service":  RemoveService{Name: "acts"},
		"07-scale-by-hand":   ManualScale{Service: "acts", Count: 5},
		"08-decide":          Decide{Service: "acts", Seen: 9, Decision: Decision{Desired: 4, Requests: 65, At: 1_700_000_000_000, Reason: "65 requests in 2m0s, 20 a container"}},
		"09-place":           Place{Service: "acts", Number: 3, Node: "n1", Port: 8002, Reason: "scale"},
		"09-place-stand-in":  Place{Service: "acts", Number: 4, Node: "n1", Port: 8003, StandIn: true},
		"10-set-status":      SetStatus{Row: r, Status: true, Reason: "healthy"},
		"11-relaunch":        Relaunch{Row: r, Node: "n2", Port: 8002, Failures: 1, Reason: "exit code 137"},
		"12-back-off":        BackOff{Row: r, RetryAt: 1_700_000_004_000, Failures: 2, Reason: "next try in 4s"},
		"13-drain":           Drain{Row: r, Deadline: 1_700_000_030_000, Reason: "fewer requests"},
		"14-stop":            Stop{Row: r, Reason: "released"},
		"15-forget":          Forget{Row: r, Reason: "node n1 is lost"},
		"16-observe":         Observe{Node: "n1", Service: "acts", Number: 3, Generation: 2, Phase: Running, LocalAddr: "172.17.0.4:8000", PortTaken: true, Reason: "why"},
		"16-observe-created": Observe{Node: "n1", Service: "acts", Number: 3, Generation: 2, Created: 31, Phase: Stopped, Reason: "exit code 137"},
		"17-take-turns":      TakeTurns{Service: "acts", Node: "n1", Epoch: 1_700_000_000_000_000_000, Seq: 12, Count: 40, Served: 38},
		"18-note":            Note{ID: "polled-n1-3", What: "polled", Service: "acts", Number: 1, Node: "n1", Reason: "why"},
		"20-renew":           Renew{Row: r, Node: "n2", Build: 4, Deadline: 1_700_000_030_000, Reason: "revision 4"},
		"21-roll-back":       RollBack{Service: "acts", Left: 4, To: 3, Failed: true, By: "the leader", Reason: "not healthy within 30s"},
		"22-end-rollout":     EndRollout{Service: "acts", Revision: 4, Outcome: Good, Reason: "3 containers"},
		"25-begin-task":      BeginTask{Service: "acts", Build: 4, Attempt: 1, Node: "n1", Reason: "revision 4"},
		"26-end-task":        EndTask{Service: "acts", Build: 4, Attempt: 2, Node: "n1", Good: true, Reason: "exit code 0"},
		"24-label-node":      LabelNode{ID: "n1", Set: map[string]string{"disk": "ssd"}, Drop: []string{"old"}, By: "admin"},
		"23-drain-node":      DrainNode{ID: "n1", Deadline: 1_700_000_600_000, By: "admin"},

		"01-init-cluster-level":  InitCluster{ClusterID: "fd59c3aadec0714532edbfc99f35bd58", Level: 2},
		"05-put-service-level-2": PutService{Spec: second, Shadowed: true},
		"05-put-service-level-3": PutService{Spec: third},
		"05-put-service-level-4": PutService{Spec: fourth, ImageID: "sha256:17fd", Fingerprint: "1:a0b1"},
		"05-put-service-level-5": PutService{Spec: fifth, Digest: "sha256:d16e"},
		"05-put-service-level-6": PutService{Spec: sixth},
		"05-put-service-level-7": PutService{Spec: seventh},
		"05-put-service-level-8": PutService{Spec: eighth},
		"05-put-service-private": PutService{Spec: hidden},
		"05-put-service-level-9": PutService{Spec: ninth},
		"17-take-turns-load":     TakeTurns{Service: "acts", Node: "n1", Epoch: 1_700_000_000_000_000_000, Seq: 13, Busy: 4100, Worked: 730},
		"17-take-turns-late":     TakeTurns{Service: "acts", Node: "n1", Epoch: 1_700_000_000_000_000_000, Seq: 14, Served: 40, Ago: 17},
		"40-keep-image":          KeepImage{Key: "1:a0b1", Name: "shop:7", By: "alice"},
		"41-have-image":          HaveImage{Node: "n1", Key: "1:a0b1", Has: true, Reason: "from n2 in 2.1s"},
		"41-have-image-removed":  HaveImage{Node: "n1", Key: "1:a0b1", Removed: true},
		"41-have-image-not":      HaveImage{Node: "n1", Key: "1:a0b1", Failed: true, Reason: "no room"},
		"42-put-registry":        PutRegistry{Host: "registry.example", User: "bob", Secret: "sealed:AQID", By: "alice"},
		"44-drop-image":          DropImage{Key: "1:a0b1", By: "alice"},
		"43-remove-registry":     RemoveRegistry{Host: "registry.example", By: "alice"},
		"50-set-acme":            SetACME{ACME: acme, By: "alice"},
		"50-set-acme-paused":     SetACME{ACME: ACME{Directory: "https://acme.example/dir", Key: "sealed:00", PausedUntil: 1_700_000_060_000}, By: "alice"},
		"51-put-certificate":     PutCertificate{Names: []string{"*.shop.example", "shop.example"}, Pair: pair, By: "alice"},
		"52-ask-certificate":     RequestCertificate{Name: "shop.example", By: "alice"},
		"53-remove-certificate":  RemoveCertificate{Names: []string{"shop.example"}, Reason: "nobody needs it", By: "alice"},
		"54-begin-order":         BeginOrder{Name: "shop.example", Tries: 2, RetryAt: 1_700_000_060_000, Token: "tok", KeyAuthorization: "tok.thumb"},
		"55-end-order":           EndOrder{Name: "shop.example", Pair: pair},
		"55-end-order-paused":    EndOrder{Name: "shop.example", RetryAt: 1_700_000_060_000, Reason: "maintenance", PauseUntil: 1_700_000_060_000},
		"55-end-order-failed":    EndOrder{Name: "shop.example", RetryAt: 1_700_000_060_000, Reason: "connection refused"},
		"16-observe-image":       Observe{Node: "n1", Service: "acts", Number: 3, Generation: 2, Phase: Running, ImageID: "sha256:17fd", Fingerprint: "1:a0b1"},
		"11-relaunch-unfit":      Relaunch{Row: r, Node: "n2", Port: 8002, Reason: "can not run on n1: no such image", Unfit: true},
		"10-set-status-silent":   SetStatus{Row: r, Status: true, Reason: "busy or hung: timeout 750ms", Silent: true},
		"19-set-level":           SetLevel{Level: 2, Seen: 40, By: "alice"},

		"01-init-cluster-trust": InitCluster{ClusterID: "fd59c3aadec0714532edbfc99f35bd58", Authority: &authority, Gossip: &gossip, Token: &token, By: "root on n1"},
		"03-set-node-status-by": SetNodeStatus{ID: "n1", Seen: 7, Status: NodeLeft, Reason: "it was removed by hand", Revoke: true, By: "alice"},
		"04-remove-node-by":     RemoveNode{ID: "n1", By: "alice"},
		"05-put-service-secret": PutService{Spec: secret},
		"06-remove-service-by":  RemoveService{Name: "acts", By: "alice"},
		"07-scale-by-hand-by":   ManualScale{Service: "acts", Count: 5, By: "alice"},
		"18-note-by":            Note{What: "transferred", By: "alice"},
		"30-admit":              Admit{Node: Node{ID: "n2", Addr: "10.0.0.2", APIAddr: "10.0.0.2:7480", RaftAddr: "10.0.0.2:7481", GossipAddr: "10.0.0.2:7482", ProxyAddr: "10.0.0.2:80", Version: "1.0", Key: "77aa"}, Token: token.Digest},
		"31-put-token":          PutToken{Token: token, By: "alice"},
		"32-grant":              Grant{User: User{Name: "bob", Role: RoleDeploy, Key: "88bb", Until: 1_731_536_000_000, By: "alice"}},
		"33-revoke":             Revoke{Name: "bob", By: "alice"},
		"34-add-authority":      AddAuthority{Seen: 12, Authority: authority, By: "alice"},
		"35-set-signer":         SetSigner{Seen: 13, Digest: authority.Digest},
		"36-drop-authority":     DropAuthority{Seen: 14, Digest: "0dd0"},

		"05-put-service-level-11": PutService{Spec: eleventh, DataFrom: "n1"},
		"05-put-service-stopped":  PutService{Spec: spec, Stopped: true},
		"05-put-service-separate": PutService{Spec: appspec.Spec{Name: "shop-db", Image: "postgres:16", Project: "shop", Volumes: []appspec.Volume{{Name: "shop-data", Target: "/data"}},
			Separated: appspec.Separated{Services: map[string]string{"db": "shop-db"}, Volumes: map[string]string{"data": "shop-data"}}}},
		"23-drain-node-abandon":     DrainNode{ID: "n1", Deadline: 1_700_000_600_000, AbandonData: true},
		"27-stop-service":           StopService{Service: "db", Stopped: true, By: "alice"},
		"60-report-volumes-written": ReportVolumes{Node: "n1", Seen: 41, Directories: []FoundDirectory{{Key: "etcd.2", Epoch: 7, Written: true}}},
		"60-report-volumes":         ReportVolumes{Node: "n1", Seen: 41, Directories: []FoundDirectory{{Key: "db", Epoch: 7}, {Key: "etcd.2", Empty: true}}},
		"61-share-volumes":          ShareVolumes{Node: "n1", With: "n2", Shared: true},
		"62-remove-volume":          RemoveVolume{Key: "db", Node: "n2", By: "alice"},
		"63-expect-volume":          ExpectVolume{Key: "db", Project: "shop", By: "alice"},
		"64-import-volume":          ImportVolume{Key: "db", Node: "n1", Epoch: 7, Incoming: "import-n1-5fe1", By: "alice"},
		"65-move-volume":            MoveVolume{Key: "db", Seen: 41, To: "n2", Abandon: true, ForDrain: true, Reason: "n1 is drained", By: "alice"},
		"66-report-move":            ReportMove{ID: 42, Node: "n2", Bytes: 100, Total: 200, Copied: true},
		"67-freeze-move":            FreezeMove{ID: 42},
		"68-finish-move":            FinishMove{ID: 42, Node: "n2", Copied: []string{"db"}},
		"69-abort-move":             AbortMove{ID: 42, Node: "n2", Reason: "no space"},

		"05-put-service-before-timeout": PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:8", Before: []string{"migrate"}, BeforeTimeout: 60e9}},
		"26-end-task-canceled":          EndTask{Service: "acts", Build: 4, Attempt: 2, Node: "n1", Canceled: true, Reason: "canceled"},
		"28-time-out-task":              TimeOutTask{Service: "acts", Build: 4, Attempt: 2, Reason: "it did not finish within before_timeout (1m0s)"},

		"45-move-nodes": MoveNodes{Nodes: []Node{{ID: "n1", Addr: "10.0.1.1", APIAddr: "10.0.1.1:7480", RaftAddr: "10.0.1.1:7481", Index: 7}}},

		"80-report-memory": ReportMemory{Node: "n1", MemoryMiB: 3900},

		"190-begin-reboot": BeginReboot{Request: RebootRequest{ID: "r1", Nodes: []string{"n2", "n1"}, DeadlineMS: 900_000, TrafficDelayMS: 90_000},
			Accepted: []string{"web#1"}, By: "alice"},
		"191-advance-reboot":    AdvanceReboot{Seen: 9, Waiting: "db/1 has not stopped", BootID: "b1", Resolved: []string{"web#1"}},
		"192-stop-reboot":       StopReboot{ID: "r1", Reason: "it was canceled", AwaitBoot: true, Node: "n1", By: "alice"},
		"200-set-dns-login":     SetDNSLogin{Login: sampleDNS().Login, Force: true, By: "alice"},
		"201-set-dns-addresses": SetDNSAddresses{Node: "n1", Addrs: []string{"192.0.2.1"}, By: "alice"},
		"202-report-dns":        ReportDNS{Seen: 8, Records: sampleDNS().Records, Problem: "status 502"},

		"170-set-wireguard":    SetWireGuard{Mode: WireGuardOn, By: "alice"},
		"171-report-wireguard": wireGuardReport(1, true),

		"05-put-service-named-user": PutService{Spec: appspec.Spec{Name: "db", Image: "postgres:16", User: "postgres"}},
		"05-put-service-container-options": PutService{Spec: appspec.Spec{
			Name: "db", Image: "postgres:16", Hostname: "primary", Init: new(false), ShmSize: "256m", Ulimits: map[string]appspec.Ulimit{"nofile": {Soft: 1024, Hard: 4096}},
			DefaultsLevel: 12, Files: []appspec.File{{Target: "/etc/db.conf", Content: "ssl = on", Mode: "0640"}},
		}},

		"05-put-service-level-13": PutService{Spec: composeLevelSpec()},
		"05-put-service-run-once": PutService{Spec: appspec.Spec{Name: "migrate", Image: "shop:8", RunOnce: true, Restart: "on-failure:3"}},
		"16-observe-completed":    Observe{Node: "n1", Service: "migrate", Number: 1, Generation: 2, Phase: Stopped, Reason: "exit code 0", Completed: true},
		"20-renew-port":           Renew{Row: r, Node: "n1", Build: 4, Deadline: 1_700_000_030_000, Port: 8002},
		"90-schedule-job":         ScheduleJob{Service: "shop", Job: "backup", Seen: 41, Schedule: "@daily UTC", Now: 1_700_000_000_000, Next: 1_700_006_400_000},
		"91-request-job":          RequestJob{Service: "shop", Job: "backup", ID: "b1946ac9", By: "alice"},
		"92-begin-job":            BeginJob{Service: "shop", Job: "backup", Seen: 42, Node: "n1", Revision: 4, Now: 1_700_006_400_000, Next: 1_700_092_800_000},
		"120-begin-restore": BeginRestore{Request: "db-41", Node: "n2", Automatic: true, LossIndex: 40, By: "alice", Volumes: []RestoredVolume{
			{Key: "db", Epoch: 7, From: RestoreSource{Key: "db", Copy: 30, Node: "n2", At: 1700000000000}},
			{Key: "sql", From: RestoreSource{Key: "db", Backup: "4f1c09ab", At: 1700000000000, Dump: true}}}},
		"121-report-restore": ReportRestore{ID: 42, Node: "n2"},
		"122-freeze-restore": FreezeRestore{ID: 42},
		"123-finish-restore": FinishRestore{ID: 42, Node: "n2"},
		"124-abort-restore":  AbortRestore{ID: 42, Node: "n2", Reason: "no space", By: "alice"},
		"93-claim-job":       ClaimJob{Service: "shop", Job: "backup", Run: 43, Node: "n1", Claim: "5fe1"},
		"70-count-volumes":   CountVolumes{Node: "n1", At: 5, Volumes: []CountedVolume{{Key: "data", Epoch: 43, Number: 2}}},
		"71-accept-volume":   AcceptVolume{Key: "data", Epoch: 43, By: "ann"},
		"64-import-volume-take-over": ImportVolume{Key: "db", Node: "n1", Incoming: "import-n1-5fe1",
			TakeOver: TakeOver{Project: "shop", LastStart: 1700000000000, Mounted: true}},
		"60-report-volumes-outdated": ReportVolumes{Node: "n1", Seen: 44,
			Directories: []FoundDirectory{{Key: "data", Epoch: 43, Outdated: &VolumeCount{Number: 1, At: 4}}}},

		"140-confirm-lease": ConfirmLease{Key: "data", Node: "n1", Epoch: 43, Delay: 300e9},
		"94-end-job":        EndJob{Service: "shop", Job: "backup", Run: 43, Node: "n1", Status: JobFailed, Reason: "exit code 1"},

		"130-request-verification":      RequestVerification{Key: "db", By: "alice"},
		"131-begin-verification":        BeginVerification{Key: "db", Seen: 41, Node: "n3", Revision: 4, Backup: "5fe1"},
		"132-end-verification":          EndVerification{Key: "db", Run: 43, Node: "n3", Passed: true, Reason: "backup 5fe1"},
		"132-end-verification-canceled": EndVerification{Key: "db", Run: 43, Node: "n3", Canceled: true, Reason: "node n3 is down"},

		"110-set-backup-repository": SetBackupRepository{
			Repository: BackupRepository{ID: "5fe1", Location: "s3:https://s3.amazonaws.com/backups", Region: "eu-west-1", Password: "sealed:01", Credentials: "sealed:02", PasswordPending: true},
			Replaces:   BackupRepository{ID: "b194", Location: "/mnt/backups", Password: "sealed:01"}, By: "alice",
		},
		"111-report-backup":        ReportBackup{Key: "db", Node: "n2", Repository: "5fe1", Stored: StoredBackup{ID: "6ac9d16e", Copy: 43, At: 1_700_006_400_000}, Series: 40},
		"111-report-backup-failed": ReportBackup{Key: "db", Node: "n2", Repository: "5fe1", Error: "the repository is locked", Failures: 2},
		"112-report-prune":         ReportPrune{Key: "db", Node: "n2", Repository: "5fe1", Error: "access denied", Failures: 1},

		"156-report-trial":          ReportTrial{Row: Row{Service: "db", Number: 2, Generation: 3, Seen: 42}, Revision: 4, Readiness: true, Failure: "timeout 2s"},
		"155-set-readiness":         SetReadiness{Row: Row{Service: "db", Number: 2, Generation: 3, Seen: 42}, Ready: true, Checked: true},
		"155-set-readiness-unready": SetReadiness{Row: Row{Service: "db", Number: 2, Generation: 3, Seen: 42}, Reason: "GET /primary returned 503"},

		"05-put-service-level-14": PutService{Spec: backupLevelSpec()},

		"160-add-notify-target":    AddNotifyTarget{Name: "ops", Format: NotifyJSON, URL: "sealed:00", SigningSecret: "sealed:01", By: "alice"},
		"161-remove-notify-target": RemoveNotifyTarget{Name: "ops", By: "alice"},
		"162-update-alerts": UpdateAlerts{Seen: 40, EventIndex: 41, Remove: []string{"node:n3"},
			Put:     []Alert{{Key: "disk@n1", Node: "n1", Since: 1_700_000_000_000, Firing: true, Summary: "full", ClearSince: 1_700_000_090_000, Count: 1}},
			Notices: []Notice{{Seq: 4, At: 1_700_000_060_000, Type: "problem", Key: "disk@n1", Summary: "full", Advice: "free some space"}}},
		"163-report-delivery": ReportDelivery{Name: "ops", Created: 9, Cursor: 3, By: "alice",
			Failure: DeliveryFailure{Count: 2, Since: 1_700_000_060_000, RetryAt: 1_700_000_075_000, Reason: "HTTP 503"}},

		"05-put-service-level-15": PutService{Spec: trafficLevelSpec()},
		"29-report-responses": ReportResponses{Node: "n1", Service: "acts", Revision: 2, Total: Comparison{
			New: ResponseCounts{200, 14, 900_000}, Old: ResponseCounts{1800, 0, 7_200_000}, Excess: 12_600_000, Variance: 1_251_806, Weight: 180_000_000}},

		"100-request-standby": RequestStandby{Key: "db", By: "alice"},
		"101-begin-standby":   BeginStandby{Key: "db", Seen: 41, To: "n2"},
		"102-report-standby":  ReportStandby{ID: 42, Node: "n2", Bytes: 100, Copied: true},
		"103-freeze-standby":  FreezeStandby{ID: 42, Deadline: 1_700_000_030_000},
		"104-confirm-standby": ConfirmStandby{ID: 42, Node: "n1", PausedMS: 80, Bytes: 100},
		"105-finish-standby":  FinishStandby{ID: 42, Node: "n2", Bytes: []int64{100}},
		"106-abort-standby":   AbortStandby{ID: 42, Node: "n2", Reason: "no space"},
		"107-observe-standby": ObserveStandby{Key: "db", ID: 42, Node: "n2", Missing: true},
		"108-drop-standby":    DropStandby{Key: "db", ID: 42},

		"05-put-service-level-18-suspend": PutService{Spec: suspendedJobSpec()},

		"111-report-backup-level-18-warning": ReportBackup{Key: "db", Node: "n2", Repository: "5fe1", Series: 40,
			Stored: StoredBackup{ID: "6ac9d16e", Copy: 43, Warning: "sparse files"}},

		"05-put-service-level-18-share": PutService{Spec: appspec.Spec{Name: "db", Image: "db:1", Project: "shop", SharedWith: []string{"reports"}},
			KeepProject: true, OwnVolumes: []string{"data"}, Share: true},
		"180-put-project": PutProject{Name: "shop", Isolated: true, Base: 7, By: "alice",
			Settings: ProjectSettings{Hosts: []string{"*.shop.example"}, Ports: []int{5432}, CallAll: true}},
		"40-keep-image-level-18":  KeepImage{Key: "1:a0b1", Name: "app:latest", Project: "shop"},
		"181-remove-project":      RemoveProject{Name: "shop", By: "alice"},
		"182-define-names":        DefineNames{Project: "shop", Names: []string{"cache"}, Complete: true, By: "alice", Deletable: map[string]bool{"data": true}, Volumes: []string{"files"}},
		"32-grant-level-18-scope": Grant{User: User{Name: "ci", Role: RoleDeploy, Key: "k", Projects: NewUserScope("shop", "blog")}},

		"37-set-gossip-keys": SetGossipKeys{Seen: 15, Keys: []GossipKey{gossip}, Reason: "a new key is read", By: "alice"},
	}
	for _, more := range []map[string]Command{previewSamples(), previewSleepSamples(), previewDataSamples(), applyLockSamples(), publicAPISamples(),
		clusterRestoreSamples()} {
		maps.Copy(all, more)
	}
	maps.Copy(all, restoreOriginSamples())
	maps.Copy(all, failedExitSamples())
	maps.Copy(all, keptEnvSamples())
	maps.Copy(all, originalNameSamples())
	maps.Copy(all, networkSamples())
	maps.Copy(all, resilienceSamples())
	maps.Copy(all, maxInFlightSamples())
	maps.Copy(all, denySamples())
	maps.Copy(all, workerSamples())
	maps.Copy(all, imageDataSamples())
	maps.Copy(all, certificateMountSamples())
	maps.Copy(all, safeDefaultsMarkSamples())
	maps.Copy(all, impairmentSamples())
	all["29-report-responses-level-22-first-response"] = firstResponseSample()
	all["29-report-responses-level-23-errors"] = errorReportSample()
	maps.Copy(all, standbyCheckSamples())
	maps.Copy(all, checkpointSamples())
	all["210-put-preview-level-19-rehearsal"] = rehearsalSample
	maps.Copy(all, openedBackupSamples())
	all["250-compare-states"] = CompareStates{At: 1_700_000_000_000}
	maps.Copy(all, rolledBackImageSamples())
	maps.Copy(all, specMarksSamples())
	maps.Copy(all, alertSamples())
	maps.Copy(all, updateOrderSamples())
	maps.Copy(all, runSamples())
	maps.Copy(all, readBackSamples())
	maps.Copy(all, causeSamples())
	maps.Copy(all, mountOwnerSamples())
	maps.Copy(all, deploymentSamples())
	maps.Copy(all, atomicSamples())
	return all
}

// composeLevelSpec sets every key of level 13 that a server can have.
func composeLevelSpec() appspec.Spec {
	return appspec.Spec{
		Name: "shop", Image: "shop:8", DefaultsLevel: 13, Command: []string{"serve", "--password=${secret:db}"}, SecretArgs: map[string]string{"db": "sealed:AQID"},
		ExtraHosts: []string{"ldap:10.0.0.7"}, DNSSearch: []string{"corp.example"}, GroupAdd: []string{"video"}, TTY: true, StdinOpen: true,
		Sysctls: map[string]string{"net.core.somaxconn": "1024"}, Tmpfs: []string{"/run"}, TmpfsOptions: map[string]string{"/run": "exec"},
		ImageTmp: true, AllowSetuid: true, Aliases: []string{"shop_web"}, Ports: []appspec.PublishedPort{{Public: 8080, Container: 80, Address: appspec.LoopbackAddress}},
		Volumes: []appspec.Volume{{Name: "media", Target: "/media", ReadOnly: true, NoCopy: true}},
		Bundles: []appspec.Bundle{{Target: "/etc/shop", Digest: "sha256:d16ed16ed16ed16ed16ed16ed16ed16ed16ed16ed16ed16ed16ed16ed16ed16e", Writable: true}},
		Restart: appspec.RestartOnFailure, DependsOn: map[string]string{"migrate": appspec.ConditionCompleted},
		Jobs:      map[string]appspec.Job{"backup": {Schedule: "@daily", Timezone: "Europe/Berlin", Command: []string{"backup"}, Timeout: 3600e9}},
		Health:    appspec.Health{Type: appspec.HealthImage, Fallback: appspec.HealthTCP, IgnoreAfter: 60e9},
		Resources: appspec.Resources{MemoryMiB: 512, CPUs: appspec.Unlimited, SwapMiB: 512}, MaxBody: appspec.Unlimited,
	}
}

// backupLevelSpec sets every key of level 14.
func backupLevelSpec() appspec.Spec {
	return appspec.Spec{
		Name: "db", Image: "db:17", Health: appspec.Health{Port: 8008},
		Ready:   &appspec.Probe{Path: "/primary", Port: 8008},
		Rollout: appspec.Rollout{Check: &appspec.Probe{Command: []string{"caught-up"}}},
		Volumes: []appspec.Volume{
			{Name: "db", Target: "/data", Scope: appspec.ScopeCluster, IfLost: appspec.IfLostRestore,
				RestoreAfter: 120e9,
				Backup: &appspec.Backup{Every: 300e9, Keep: "30d", Quiesce: appspec.QuiesceStop,
					Verify: []string{"check"}}},
			{Name: "wal", Target: "/wal", Scope: appspec.ScopeReplica, Backup: &appspec.Backup{Dump: []string{"dump"}}},
		},
	}
}

// trafficLevelSpec sets every key of level 15.
func trafficLevelSpec() appspec.Spec {
	return appspec.Spec{
		Name: "acts", Image: "acts:2", Rollout: appspec.Rollout{MaxErrors: "5%"}, Compress: true, Sticky: true, Allow: []string{"10.0.0.0/8"},
		BasicAuth: map[string]string{"alice": "sealed:AQID"}, RateLimit: &appspec.RateLimit{Requests: 100, Per: 60e9},
	}
}

// level12Snapshots are states that together set every field of level 12, by the name of their fixture.
func level12Snapshots() map[string]*State {
	limited := samples()["05-put-service-before-timeout"].(PutService).Spec
	options := samples()["05-put-service-container-options"].(PutService).Spec
	pair := samples()["55-end-order"].(EndOrder).Pair
	return map[string]*State{
		"snapshot-certificate-fallback": {Level: 12, Applied: 9,
			ACME:         ACME{Directory: "https://acme.example/dir", Key: "sealed:00", PausedUntil: 1_700_000_060_000},
			Certificates: []Certificate{{Names: []string{"shop.example"}, Uploaded: true, Pair: pair, Priority: 2, Fallback: pair}},
		},
		"snapshot-container-options": {Level: 12, Applied: 9, Services: []Service{
			{Name: "db", Spec: options, Revisions: []Revision{{Number: 1, Build: 1, Spec: options}}},
		}},
		"snapshot-before-timeout": {Level: 12, Applied: 9, Services: []Service{
			{Name: "cart", Task: Task{Build: 1, Attempt: 1, Node: "n1", Phase: Stopped, Canceled: true}, Revisions: []Revision{{Number: 1, Build: 1}}},
			{Name: "shop", Spec: limited, Revisions: []Revision{{Number: 2, Build: 1, BeforeFrom: 2, Spec: limited}},
				Task: Task{Build: 2, Attempt: 1, Node: "n1", Phase: Running, Began: 1_700_000_000_000, TimedOut: true}},
		}},
		"snapshot-level-18-restarts": {Level: 18, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
			Services: []Service{{Name: "web", Spec: appspec.Spec{Name: "web"}, Revisions: []Revision{{Number: 1, Build: 1, Spec: appspec.Spec{Name: "web"}, Outcome: Good}}}},
			Containers: []Container{{Service: "web", Number: 1, Generation: 3, Node: "n1", Port: 8000, Desired: Running, Observed: Running, Build: 1,
				WasHealthy: true, Restarts: Restarts{Count: 2, At: 5000, Reason: "exit code 1", Series: 2}}}},
		"snapshot-node-memory":        {Level: 12, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive, MemoryMiB: 3900}}},
		"snapshot-reserved-addresses": {Level: 12, Applied: 9, LastAddressNumber: 1, ReservedAddresses: []ReservedAddress{{Service: "users", Number: 1}}},
	}
}

// level13Snapshot is a state that sets every field of level 13.
func level13Snapshot() *State {
	shop, migrate := composeLevelSpec(), samples()["05-put-service-run-once"].(PutService).Spec
	failed := JobRun{ID: 30, Node: "n1", Revision: 1, Status: JobFailed, Reason: "exit code 1", At: 1_699_920_000_000, Began: 1_699_920_001_000, Ended: 1_699_920_002_000}
	running := JobRun{ID: 43, Node: "n1", Revision: 1, Status: JobRunning, Request: "b1946ac9", Claim: "5fe1", At: 1_700_000_000_000, Began: 1_700_000_001_000}
	return &State{
		Level: 13, Applied: 50, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{
			{Name: "migrate", Spec: migrate, Revisions: []Revision{{Number: 1, Build: 1, Spec: migrate}}, Finished: []FinishedContainer{
				{Build: 1, Number: 1, Generation: 4, Created: 8, Node: "n1", Failed: true, Reason: "exit code 1", At: 1_700_000_000_000}}},
			{Name: "shop", Spec: shop, Revisions: []Revision{{Number: 1, Build: 1, Spec: shop}}, Jobs: []JobState{{
				Name: "backup", Index: 44, Schedule: "@daily Europe/Berlin", Since: 1_699_920_000_000, Next: 1_700_002_800_000,
				Done: []int64{1_699_916_400_000}, Request: "77aa", Runs: []JobRun{failed, running}, Failure: failed}}},
		},
		Containers: []Container{{Service: "shop", Number: 1, Generation: 1, Node: "n1", Port: 8080, Desired: Draining, Observed: Running, Build: 1,
			DrainDeadline: 1_700_000_030_000, NextNode: "n1", NextPort: 8002}},
	}
}

// level14Snapshot is a state that sets every field of level 14.
func level14Snapshot() *State {
	const at = 1_700_000_000_000
	db, failure := backupLevelSpec(), BackupFailure{At: at, Count: 2, Reason: "no space"}
	repository := samples()["110-set-backup-repository"].(SetBackupRepository).Repository
	return &State{
		Level: 14, Applied: 50, LastAddressNumber: 2,
		Nodes:    []Node{{ID: "n1", Status: NodeAlive}, {ID: "n2", Status: NodeAlive}},
		Services: []Service{{Name: "db", Spec: db, AddressNumber: 1, ReplicaAddresses: []int{2}, Revisions: []Revision{{Number: 1, Build: 1, Spec: db}}}},
		Containers: []Container{{Service: "db", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Running, Observed: Running, Build: 1,
			Ready: true, UnreadyReason: "GET /primary returned 503", Checked: true, CheckedUntil: at}},
		Volumes: []VolumeRecord{
			{Key: "db", Node: "n1", Epoch: 9, FirstEpoch: 7, LostEpoch: 8, State: VolumeReady, StoppedForCopy: true, Index: 10},
			{Key: "media", Node: "n1", Epoch: 9, State: VolumeReady, Restoring: true, Index: 10},
		},
		UsedReplicas: []string{"wal.1"}, BackupRepository: &repository,
		Backups: []BackupRecord{{
			Key: "db", Requested: true, CopyFailure: failure, FailedID: 35, FailedOn: "n2", PausedUntil: at,
			Standby: StandbyCopy{ID: 30, Node: "n2", Epoch: 9, At: at, Bytes: 100, Dump: true, Slot: 1, FreezeMS: 80, Missing: true},
			Run: StandbyRun{ID: 42, From: "n1", To: "n3", Method: appspec.QuiesceStop, Epoch: 9, Slot: 1, At: at, FreezeMS: 80, Phase: StandbyFrozen,
				Since: at, Deadline: at + 30_000, Bytes: 100},
			History: BackupHistory{Newest: StoredBackup{ID: "4f2a9c1e", Copy: 30, At: at}, Failure: failure, PruneFailure: failure, Series: 20},
			Verification: Verification{Passed: at, Failure: failure, Ended: 33, Requested: true,
				Run: VerificationRun{ID: 43, Node: "n2", Revision: 1, Backup: "4f2a9c1e", Began: at}},
			Lease: VolumeLease{Epoch: 9, Delay: 120e9},
		}},
		Restores: []VolumeRestore{{
			ID: 44, Request: "b1946ac9", Node: "n2", Phase: RestoreFrozen, Since: at, Automatic: true, LossIndex: 40, OwnerLost: true, Failures: 1, Reason: "no space",
			Volumes: []RestoredVolume{{Key: "media", Epoch: 9, From: RestoreSource{Key: "media", Copy: 30, Node: "n2", Backup: "4f2a9c1e", At: at, Dump: true}}},
		}},
	}
}

// level15Snapshot is a state that sets every field of level 15.
func level15Snapshot() *State {
	spec, total := trafficLevelSpec(), samples()["29-report-responses"].(ReportResponses).Total
	return &State{Level: 15, Applied: 50, Nodes: []Node{{ID: "n1", Status: NodeAlive}}, Services: []Service{{
		Name: "acts", Spec: spec, ResponseReports: []ResponseReport{{Node: "n1", Total: total}},
		Revisions: []Revision{{Number: 2, Build: 2, Spec: spec, Outcome: Rolling, Responses: total}},
	}}}
}

// level16Snapshot is a state that sets every field of level 16.
func level16Snapshot() *State {
	update := samples()["162-update-alerts"].(UpdateAlerts)
	return &State{Level: 16, Applied: 50, Notifications: Notifications{
		Alerts: update.Put, Queue: update.Notices, Seq: 4, EventIndex: 41, Index: 42,
		Targets: []NotifyTarget{{
			Name: "ops", Format: NotifyJSON, URL: "sealed:00", SigningSecret: "sealed:01", Created: 9, Cursor: 3,
			DeliveredAt: 1_700_000_000_000, Dropped: 1, Failure: samples()["163-report-delivery"].(ReportDelivery).Failure,
		}},
	}}
}

// level17Snapshot is a state that sets every field of level 17.
func level17Snapshot() *State {
	return &State{Level: 17, Applied: 50, WireGuard: WireGuard{Mode: WireGuardOn, Peers: []WireGuardPeer{
		{Node: "n1", NodeKey: "5fe1", Number: 1, PublicKey: wireGuardReport(1, true).PublicKey, BindAddr: "10.0.0.1", Ready: true},
	}}}
}

func projectSnapshot() *State {
	spec := samples()["05-put-service-level-18-share"].(PutService).Spec
	return &State{
		Level: 18, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		Containers: []Container{{Service: "db", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Running, Observed: Running, Build: 1,
			OnDefaultNetwork: true}},
		Images: []KeptImage{{Key: "1:a0b1", Name: "app:latest", ProjectNames: []ProjectImageName{{"shop", "app:latest"}}}},
		Events: []Event{{Index: 9, Kind: "project-isolated", Project: "shop"}},
		Trust:  Trust{Users: []User{{Name: "ci", Role: RoleDeploy, Key: "k", Projects: "shop"}}},
		Projects: []Project{{Name: "shop", Isolated: true, Settings: samples()["180-put-project"].(PutProject).Settings, Index: 9, Created: 7,
			Names: []string{"db"}, Upgraded: 1_700_000_000_000, OutsideNames: []string{"cache"}, KeptVolumes: []string{"data"},
			KeptServices: []string{"db"}, DeletableVolumes: []string{"data"}}},
	}
}

func alertSpec() appspec.Spec {
	return appspec.Spec{Name: "web", Image: "web:1",
		Alert: appspec.AlertRules{Errors: "5%", P95: "2s", Memory: "off"}}.WithDefaults()
}

func alertSamples() map[string]Command {
	return map[string]Command{"05-put-service-level-19-alert": PutService{Spec: alertSpec()}}
}

func suspendedJobSpec() appspec.Spec {
	return appspec.Spec{Name: "shop", Image: "shop:1", Jobs: map[string]appspec.Job{"report": {Schedule: "@daily", Command: []string{"report"}, Suspend: true}}}
}

func sampleDenyRules() appspec.DenyRules {
	return appspec.DenyRules{Addresses: []string{"203.0.113.0/24"}, Agents: []string{"ExampleBot"}}
}

func denySamples() map[string]Command {
	return map[string]Command{
		"05-put-service-level-22-deny": PutService{Spec: appspec.Spec{Name: "web", Image: "web",
			Deny: sampleDenyRules()}},
	}
}

func denySnapshot() *State {
	spec := appspec.Spec{Name: "web", Deny: sampleDenyRules()}
	web := Service{Name: "web", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}
	return &State{Level: ExplicitSettingsLevel, Applied: 9, Services: []Service{web}}
}

func maxInFlightSamples() map[string]Command {
	return map[string]Command{
		"05-put-service-level-22-max-in-flight": PutService{Spec: appspec.Spec{Name: "web", Image: "web",
			MaxInFlight: 8}},
	}
}

func maxInFlightSnapshot() *State {
	spec := appspec.Spec{Name: "web", MaxInFlight: 8}
	web := Service{Name: "web", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}
	return &State{Level: ExplicitSettingsLevel, Applied: 9, Services: []Service{web}}
}
