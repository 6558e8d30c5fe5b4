package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// update writes missing fixtures. Existing ones are never changed.
var update = flag.Bool("update", false, "write missing golden fixtures")

// golden returns the fixture with that name. With -update, it creates a missing one from content.
func golden(t *testing.T, name string, content []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) && *update {
		b, err = content, os.WriteFile(path, content, 0o644)
	}
	if err != nil {
		t.Fatalf("%v (a new command: run go test ./fsm -update)", err)
	}
	return b
}

// Commands are encoded and decoded exactly as in every earlier release.
func TestGoldenCommands(t *testing.T) {
	const stamp = 1_700_000_000_123
	kinds, set := map[Kind]bool{}, map[string]bool{}
	for name, c := range samples() {
		data, err := Encode(stamp, c)
		if err != nil {
			t.Fatal(err)
		}
		text := golden(t, name+".hex", []byte(hex.EncodeToString(data)+"\n"))
		released, err := hex.DecodeString(strings.TrimSpace(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(released, data) {
			t.Errorf("%s is encoded as\n%q, want the released\n%q", name, data, released)
		}
		at, got, err := Decode(released)
		if err != nil || at != stamp || !reflect.DeepEqual(got, c) {
			t.Errorf("%s is read as %d %#v, %v; want %#v", name, at, got, err, c)
		}
		kinds[c.Kind()] = true
		visitFields(reflect.ValueOf(c), func(name string, zero bool) {
			set[name] = set[name] || !zero
		})
	}
	for name, ok := range set {
		if !ok && !setByApply[name] {
			t.Errorf("no sample sets %s; add one and run go test ./fsm -update", name)
		}
	}
	for k, f := range formats {
		if f.decode != nil && (!kinds[Kind(k)] || f.version == 0) {
			t.Errorf("command %d has no fixture, or no version", k)
		}
	}
}

// setByApply lists the fields that a command carries but apply overwrites.
var setByApply = map[string]bool{"Node.Labels": true, "Node.Status": true, "Node.Reason": true, "Node.Since": true, "Node.Index": true, "Node.DrainDeadline": true, "Node.DiedLeaving": true, reflect.TypeFor[User]().Name() + ".Since": true,
	"Node.SharesVolumes": true, "Node.VolumesUnknown": true, "Node.AbandonData": true, "Node.MemoryMiB": true, "Node.Rebooting": true,
	"Preview.NameWasListed": true, "Preview.Rehearsal": true, "Preview.OpenedBackup": true, "Node.Joined": true,
	"Node.Impaired": true, "Node.SilentSince": true}

// visitFields visits each field of a struct recursively, named as Type.Field.
func visitFields(v reflect.Value, visit func(name string, zero bool)) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			visitFields(v.Elem(), visit)
		}
	case reflect.Slice:
		for i := range v.Len() {
			visitFields(v.Index(i), visit)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Tag.Get("json") == "-" { // never stored
				continue
			}
			visit(v.Type().Name()+"."+v.Type().Field(i).Name, v.Field(i).IsZero())
			visitFields(v.Field(i), visit)
		}
	}
}

// No field is lost in a snapshot.
func TestGoldenSnapshotsCoverEveryField(t *testing.T) {
	spec := samples()["05-put-service-secret"].(PutService).Spec
	s := &State{
		ClusterID: "c1", Applied: 90, Term: 3, Changed: 88, Stamp: 1_700_000_000_123, TurnFloor: 5,
		Services: []Service{{
			Name: "acts", Spec: spec, Index: 7, Manual: 4, Removing: true, Turn: 70,
			Revisions: []Revision{
				{Number: 1, Build: 1, Spec: spec, At: 1_699_999_000_000, By: "admin", Why: "first", Outcome: Good, Ended: 1_699_999_001_000},
				{Number: 3, Build: 1, Spec: spec, ImageID: "sha256:17fd", At: 1_699_999_002_000, From: 1, Restart: "b1946ac9", Outcome: Failed, Reason: "not healthy", Ended: 1_699_999_003_000},
			},
			Buckets:  []Bucket{{Second: 1_699_999_999, Count: 5}, {Second: 1_700_000_000, Count: 12}},
			Decision: Decision{Desired: 4, Requests: 65, At: 1_699_999_998_000, Reason: "65 requests"},
		}},
		Containers: []Container{
			{Service: "acts", Number: 1, Generation: 2, Node: "n1", Port: 8000, Status: true, Desired: Running, Observed: Running,
				LocalAddr: "172.17.0.2:8000", Build: 1, Began: 1_699_999_980_000, Proven: true, StandIn: true, Image: "acts:1", ImageID: "sha256:17fd", Reason: "healthy", Failures: 1, Since: 1_699_999_990_000, Created: 8, Index: 60},
			{Service: "acts", Number: 2, Generation: 1, Node: "n1", Port: 8001, Desired: Draining, Observed: Stopped, PortTaken: true,
				RetryAt: 1_700_000_001_000, DrainDeadline: 1_700_000_030_000, NextNode: "n1", Build: 1, Image: "acts:1", Since: 1_699_999_991_000, Created: 9, Index: 61},
		},
		Nodes: []Node{{ID: "n1", Addr: "10.0.0.1", APIAddr: "10.0.0.1:7480", RaftAddr: "10.0.0.1:7481", GossipAddr: "10.0.0.1:7482",
			ProxyAddr: "10.0.0.1:80", Version: "1.0", Status: NodeSuspect, Reason: "gossip has doubts", Since: 1_699_999_000_000, DrainDeadline: 1_700_000_600_000, Key: "77aa", Index: 88}},
		Leases: []Lease{{Service: "acts", Node: "n1", Epoch: 6, Seq: 12, From: 30, Count: 40}},
		Events: []Event{{Index: 88, At: 1_699_999_000_000, Kind: "node-suspect", Service: "acts", Number: 1, Node: "n1", Reason: "gossip has doubts", By: "alice", ID: "x"}},
		Trust: Trust{
			Authorities: []Authority{{Digest: "5fe1", Cert: []byte{0x30, 1}, Key: []byte{1, 2}, Since: 1_700_000_000_000}}, Signer: "5fe1", Index: 80,
			Gossip:  []GossipKey{{ID: "a1", Key: []byte{1, 3}, Since: 1_700_000_000_000}},
			Token:   JoinToken{Digest: "d16e", Secret: []byte{1, 4}, Expires: 1_700_086_400_000, Uses: 16, Since: 1_700_000_000_000},
			Users:   []User{{Name: "bob", Role: RoleDeploy, Key: "88bb", Until: 1_731_536_000_000, Since: 1_700_000_000_000, By: "alice"}},
			Revoked: []Revocation{{Key: "99cc", Node: "n9", Until: 1_700_000_900_000}},
		},
	}
	later := &State{Applied: 1, Trust: Trust{Revoked: []Revocation{{Key: "99cc", Node: "n9", Since: 1_700_000_000_000, Left: true, Lost: true}}}}
	leaves := &State{Applied: 1, Nodes: []Node{{ID: "n1", Status: NodeDead, DiedLeaving: true}}}
	second := samples()["05-put-service-level-2"].(PutService).Spec
	level2 := &State{
		Level: 2, Applied: 9,
		Services:   []Service{{Name: "acts", Spec: second, Revisions: []Revision{{Number: 1, Build: 1, Spec: second}}, Added: 1_700_000_000_000}},
		Nodes:      []Node{{ID: "n1", Status: NodeAlive}},
		Containers: []Container{{Service: "acts", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Running, Observed: Running, Build: 1}},
	}
	third := samples()["05-put-service-level-3"].(PutService).Spec
	level3 := &State{
		Level: 3, Applied: 9,
		Services: []Service{{Name: "acts", Spec: third, Revisions: []Revision{{Number: 1, Build: 1, Spec: third}}}},
		Nodes:    []Node{{ID: "n1", Status: NodeAlive}},
		Containers: []Container{{Service: "acts", Number: 1, Generation: 1, Node: "n1", Port: 8000, Status: true, Desired: Running, Observed: Running, Build: 1,
			Since: 1_699_999_990_000, Silent: 1_699_999_999_000}},
	}
	fourth := samples()["05-put-service-level-4"].(PutService).Spec
	level4 := &State{
		Level: 4, Applied: 9,
		Services: []Service{{Name: "acts", Spec: fourth, Revisions: []Revision{{Number: 1, Build: 1, Spec: fourth, ImageID: "sha256:17fd", Fingerprint: "1:a0b1"}}, Unfit: []Unfit{{Node: "n1", Build: 1, At: 1_700_000_000_000}}}},
	}
	fifth := samples()["05-put-service-level-5"].(PutService).Spec
	level5 := &State{
		Level: 5, Applied: 9,
		Services: []Service{{Name: "acts", Spec: fifth, Revisions: []Revision{{Number: 1, Build: 1, Spec: fifth, Digest: "sha256:d16e"}}}},
		Nodes:    []Node{{ID: "n1", Status: NodeAlive}, {ID: "n2", Status: NodeAlive}},
		Images: []KeptImage{{Key: "sha256:d16e", Name: "acts:1", Pushed: []string{"acts:1", "acts:latest"}, Copies: []ImageCopy{
			{Node: "n1", Has: true, At: 1_700_000_000_000}, {Node: "n2", Failed: true, Reason: "no room", At: 1_700_000_000_000}}}},
		Registries: []Registry{{Host: "registry.example", User: "bob", Secret: "sealed:AQID", Since: 1_700_000_000_000, By: "alice"}},
	}
	sixth := samples()["05-put-service-level-6"].(PutService).Spec
	level6 := &State{Level: 6, Applied: 9, Services: []Service{{Name: "acts", Spec: sixth, Revisions: []Revision{{Number: 1, Build: 1, Spec: sixth}}}}}
	level7 := &State{
		Level: 7, Applied: 9, ACME: samples()["50-set-acme"].(SetACME).ACME,
		Certificates: []Certificate{
			{Names: []string{"*.shop.example", "shop.example"}, Uploaded: true, Pair: samples()["55-end-order"].(EndOrder).Pair, Since: 1_700_000_000_000, By: "alice"},
			{Names: []string{"www.shop.example"}, Requested: true, Since: 1_700_000_000_000, Tries: 2, TriedAt: 1_700_000_000_000, RetryAt: 1_700_000_060_000, Reason: "connection refused", Token: "tok", KeyAuthorization: "tok.thumb"},
		},
	}
	seventh := samples()["05-put-service-level-7"].(PutService).Spec
	containerSettings := &State{Level: 7, Applied: 9, Services: []Service{{Name: "acts", Spec: seventh, Revisions: []Revision{{Number: 1, Build: 1, Spec: seventh}}}}}
	eighth, private := samples()["05-put-service-level-8"].(PutService).Spec, samples()["05-put-service-private"].(PutService).Spec
	level8 := &State{Level: 8, Applied: 9, LastAddressNumber: 3, Nodes: []Node{{ID: "n1", Addr: "10.0.0.1", Labels: "disk=ssd,zone=a"}}, Services: []Service{
		{Name: "acts", Spec: eighth, AddressNumber: 1, Task: Task{Build: 1, Attempt: 2, Node: "n1", Phase: Stopped, Good: true, Reason: "exit code 0"}, Revisions: []Revision{{Number: 1, Build: 1, Spec: eighth}}},
		{Name: "users", Spec: private, AddressNumber: 3, Revisions: []Revision{{Number: 1, Build: 1, Spec: private}}},
	}}
	ninth := samples()["05-put-service-level-9"].(PutService).Spec
	level9 := &State{Level: 9, Applied: 9, Services: []Service{
		{Name: "acts", Spec: ninth, Revisions: []Revision{{Number: 1, Build: 1, Spec: ninth}}, Buckets: []Bucket{{Second: 1_700_000_000, Count: 3, Busy: 4100, Worked: 730}}},
	}}
	eleventh := samples()["05-put-service-level-11"].(PutService).Spec
	level11 := &State{
		Level: 11, Applied: 50,
		Services:   []Service{{Name: "acts", Spec: eleventh, Stopped: true, LastNodes: []string{"n1"}, Revisions: []Revision{{Number: 1, Build: 1, Spec: eleventh}}}},
		Nodes:      []Node{{ID: "n1", SharesVolumes: "n3", VolumesUnknown: true, AbandonData: true}},
		Containers: []Container{{Service: "acts", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Stopped, Observed: Stopped, Build: 1, Paused: true}},
		Volumes: []VolumeRecord{{
			Key: "db", Project: "shop", Node: "n1", Epoch: 9, State: VolumeReady, Incoming: "move-8", Replaces: 7, Missing: true, Index: 10,
			Move:    VolumeMove{ID: 42, To: "n2", Phase: MoveFrozen, Since: 1_700_000_000_000, ForDrain: true, Bytes: 100, Total: 200},
			Failure: MoveFailure{ID: 30, To: "n2", At: 1_699_999_000_000, Count: 1, Reason: "no space"},
		}},
		Directories: []VolumeDirectory{{Key: "cache", Node: "n1", Empty: true, Epoch: 7, Remove: 44}},
	}
	shop := samples()["05-put-service-separate"].(PutService).Spec
	separated := &State{
		Level: 11, Applied: 9, Separated: []SeparatedProject{{Project: "shop", Names: shop.Separated}},
		Services: []Service{{Name: shop.Name, Spec: shop, Revisions: []Revision{{Number: 1, Build: 1, Spec: shop}}}},
	}
	snapshots := map[string]*State{
		"snapshot-2": s, "snapshot-3": later, "snapshot-4": leaves, "snapshot-5": level2, "snapshot-6": level3, "snapshot-7": level4,
		"snapshot-8": level5, "snapshot-9": level6, "snapshot-10": level7, "snapshot-11": containerSettings, "snapshot-12": level8,
		"snapshot-13": level9, "snapshot-14": level11, "snapshot-separated": separated, "snapshot-level-13": level13Snapshot(),
		"snapshot-level-14": level14Snapshot(), "snapshot-level-15": level15Snapshot(), "snapshot-level-16": level16Snapshot(),
		"snapshot-level-17": level17Snapshot(),
	}
	snapshots["snapshot-level-18-dns"] = &State{Level: 18, Applied: 9, DNS: sampleDNS()}
	snapshots["snapshot-level-18-retention"] = &State{Level: 18, Applied: 9, Backups: []BackupRecord{{Key: "db", History: BackupHistory{Keep: "14"}}}}
	snapshots["snapshot-level-18-backup-warning"] = &State{Level: 18, Applied: 9,
		Backups: []BackupRecord{{Key: "db", History: BackupHistory{Newest: StoredBackup{ID: "6ac9d16e", Copy: 7, Warning: "sparse files"}}}}}
	snapshots["snapshot-level-19-rolled-back-images"] = rolledBackImageSnapshot()
	snapshots["snapshot-level-19-marks"] = specMarksSnapshot()
	snapshots["snapshot-level-20-read-back"] = readBackSnapshot()
	snapshots["snapshot-level-19-alert"] = &State{Level: 19, Applied: 9, Services: []Service{
		{Name: "web", Spec: alertSpec(), Revisions: []Revision{{Number: 1, Build: 1, Spec: alertSpec()}}}}}
	snapshots["snapshot-level-19-deployments"] = deploymentSnapshot()
	snapshots["snapshot-level-20-migration"] = migrationSnapshot()
	snapshots["snapshot-level-19-causes"] = causeSnapshot()
	snapshots["snapshot-level-20-compared"] = &State{Level: 20, Applied: 9, ComparedAt: 1_700_000_000_000}
	snapshots["snapshot-level-20-joined"] = &State{Level: 20, Applied: 9, Nodes: []Node{
		{ID: "n1", Status: NodeAlive, Joined: 1_700_000_000_000}}}
	snapshots["snapshot-level-18-reboot"] = rebootSnapshot()
	snapshots["snapshot-level-18-projects"] = projectSnapshot()
	maps.Copy(snapshots, level12Snapshots())
	snapshots["snapshot-level-18-restore-origin"] = restoreOriginSnapshot()
	snapshots["snapshot-level-20-kept-env"] = keptEnvSnapshot()
	snapshots["snapshot-level-20-standby-check"] = standbyCheckSnapshot()
	snapshots["snapshot-level-20-volume-count"] = &State{Level: 20, Applied: 9, Volumes: []VolumeRecord{{
		Key: "db", Node: "n1", Epoch: 7, State: VolumeReady, Missing: true, Outdated: true,
		Count: VolumeCount{Number: 2, At: 5}, FoundCount: VolumeCount{Number: 1, At: 4}}}}
	snapshots["snapshot-level-20-take-over"] = &State{Level: 20, Applied: 9, Volumes: []VolumeRecord{{
		Key: "db", Node: "n1", Epoch: 7, State: VolumeReady, TakeOver: TakeOver{Project: "shop", LastStart: 5, Mounted: true}}}}
	snapshots["snapshot-level-18-previews"] = previewSnapshot()
	snapshots["snapshot-level-19-listed-preview"] = listedPreviewSnapshot()
	snapshots["snapshot-level-20-removed-image"] = removedImageSnapshot()
	snapshots["snapshot-level-23-down-container"] = downContainerSnapshot()
	snapshots["snapshot-level-23-stopped-container"] = stoppedContainerSnapshot()
	snapshots["snapshot-level-19-rehearsal"] = rehearsalSnapshot()
	snapshots["snapshot-level-20-opened-backup"] = openedBackupSnapshot()
	snapshots["snapshot-level-23-networks"] = networkSnapshot()
	snapshots["snapshot-level-23-original-names"] = originalNameSnapshot()
	snapshots["snapshot-level-18-preview-sleep"] = previewSleepSnapshot()
	snapshots["snapshot-level-18-preview-data"] = previewDataSnapshot()
	snapshots["snapshot-level-18-cluster-restore"] = clusterRestoreSnapshot()
	snapshots["snapshot-level-18-apply-lock"] = applyLockSnapshot()
	snapshots["snapshot-level-20-atomic"] = atomicSnapshot()
	snapshots["snapshot-level-21-failing"] = failingSnapshot()
	snapshots["snapshot-level-22-max-in-flight"] = maxInFlightSnapshot()
	snapshots["snapshot-level-22-deny"] = denySnapshot()
	snapshots["snapshot-level-22-worker"] = workerSnapshot()
	snapshots["snapshot-level-23-image-data"] = imageDataSnapshot()
	snapshots["snapshot-level-23-certificates"] = certificateMountSnapshot()
	snapshots["snapshot-level-23-kept-standby"] = keptStandbySnapshot()
	snapshots["snapshot-level-23-safe-defaults-mark"] = safeDefaultsMarkSnapshot()
	snapshots["snapshot-level-22-impaired"] = impairmentSnapshot()
	snapshots["snapshot-level-22-first-response"] = firstResponseSnapshot()
	snapshots["snapshot-level-23-regression"] = regressionSnapshot()
	snapshots["snapshot-level-23-update-order"] = updateOrderSnapshot()
	snapshots["snapshot-level-23-run"] = runSnapshot()
	snapshots["snapshot-level-23-proven-restart"] = &State{Level: 23, Applied: 9, Services: []Service{
		{Name: "web", Spec: alertSpec(), Revisions: []Revision{
			{Number: 2, Build: 2, Spec: alertSpec(), ProvenRestart: true}}}}}
	snapshots["snapshot-level-18-public-api"] = publicAPISnapshot()
	snapshots["snapshot-level-23-mount-owners"] = mountOwnerSnapshot()
	snapshots["snapshot-level-19-check-trial"] = checkTrialSnapshot()
	set := map[string]bool{}
	for _, s := range snapshots {
		visitFields(reflect.ValueOf(*s), func(name string, zero bool) { set[name] = set[name] || !zero })
	}
	for name, ok := range set {
		if !ok {
			t.Errorf("%s is not set in any snapshot; add a fixture that sets it", name)
		}
	}
	for name, s := range snapshots {
		data := snapshotBytes(t, s)
		released := golden(t, name, data)
		if !bytes.Equal(released, data) {
			t.Errorf("the state is encoded as\n%s, want the released\n%s", data, released)
		}
		if back, err := ReadSnapshot(bytes.NewReader(released)); err != nil || !reflect.DeepEqual(back, s) {
			t.Errorf("%s is read as %+v, %v", name, back, err)
		}
	}
}

func TestGoldenSnapshot(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true, Reason: "healthy"})
	s = mustApply(t, s, TakeTurns{Service: "acts", Node: "n1", Epoch: 1, Seq: 1, Count: 10, Served: 9})
	data := snapshotBytes(t, s)
	released := golden(t, "snapshot-1", data)
	if !bytes.Equal(released, data) {
		t.Errorf("the state is encoded as\n%s, want the released\n%s", data, released)
	}
	back, err := ReadSnapshot(bytes.NewReader(released))
	if err != nil || !bytes.Equal(snapshotBytes(t, back), released) {
		t.Errorf("the snapshot is read as %+v, %v", back, err)
	}
}

func TestDecodeRejectsInvalidEntries(t *testing.T) {
	good, err := Encode(5, RemoveNode{ID: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	entry := func(kind, version byte, body string) []byte {
		b := append(bytes.Clone(good[:headerLen]), body...)
		b[0], b[1] = kind, version
		sum := checksum(b)
		b[2], b[3], b[4], b[5] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
		return b
	}
	for name, c := range map[string]struct {
		data []byte
		want error
	}{
		"nothing":         {nil, ErrCorrupt},
		"too short":       {good[:headerLen-1], ErrCorrupt},
		"a flipped bit":   {append(bytes.Clone(good[:len(good)-1]), '~'), ErrCorrupt},
		"a newer kind":    {entry(255, 1, "{}"), ErrUnknownCommand},
		"a newer version": {entry(4, formats[4].version+1, "{}"), ErrUnknownCommand},
		"a newer field":   {entry(4, 1, `{"id":"n1","new":1}`), ErrCorrupt},
		"trailing JSON":   {entry(4, 1, `{"id":"n1"}{}`), ErrCorrupt},
		"an extra brace":  {entry(4, 1, `{"id":"n1"}}`), ErrCorrupt},
		"no body":         {entry(4, 1, ``), ErrCorrupt},
	} {
		if _, _, err := Decode(c.data); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
	if _, err := Encode(0, Note{Reason: strings.Repeat("x", MaxCommand)}); err == nil {
		t.Error("a command beyond the limit was encoded")
	}
}

func FuzzDecode(f *testing.F) {
	for _, c := range samples() {
		data, err := Encode(7, c)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		// Fix the checksum, so that the rest of the decoder is reached.
		data = bytes.Clone(data)
		if len(data) >= headerLen {
			sum := checksum(data)
			data[2], data[3], data[4], data[5] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
		}
		stamp, c, err := Decode(data)
		if err != nil {
			return
		}
		again, err := Encode(stamp, c)
		if err != nil {
			return // it was below the limit with fewer escapes
		}
		at, same, err := Decode(again)
		if err != nil || at != stamp {
			t.Fatalf("%#v is not read back: %v", c, err)
		}
		twice, err := Encode(at, same)
		if err != nil || !bytes.Equal(again, twice) {
			t.Fatalf("%#v is written in two ways", c)
		}
		needs, _ := RequiredLevel(c)
		for _, s := range []*State{{}, {Level: NewestLevel}, twoNodeCluster(t)} {
			if needs > s.AtLevel() {
				continue // it is not proposed
			}
			if next, _, _ := Apply(s, s.Applied+1, 1, stamp, c); Check(next) != nil {
				t.Fatalf("%#v: %v", c, Check(next))
			}
		}
	})
}

func FuzzReadSnapshot(f *testing.F) {
	f.Add(snapshotBytes(f, twoNodeCluster(f)))
	f.Add([]byte(snapshotMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		// Fix the checksum, as in FuzzDecode.
		data = bytes.Clone(data)
		if head := len(snapshotMagic) + 4; len(data) >= head {
			binary.BigEndian.PutUint32(data[head-4:], crc32.Checksum(data[head:], castagnoli))
		}
		s, err := ReadSnapshot(bytes.NewReader(data))
		if err != nil {
			return
		}
		if err := Check(s); err != nil {
			t.Fatal(err)
		}
		written := snapshotBytes(t, s)
		back, err := ReadSnapshot(bytes.NewReader(written))
		if err != nil || !bytes.Equal(written, snapshotBytes(t, back)) {
			t.Fatalf("the snapshot does not survive a round trip: %v", err)
		}
		// An accepted state can be queried and changed.
		for name, c := range samples() {
			if next, _, err := Apply(s, s.Applied+1, s.Term, s.Stamp, c); err == nil && next.Applied != s.Applied+1 {
				t.Fatalf("%s: applied %d after %d", name, next.Applied, s.Applied)
			}
		}
		for _, sv := range s.Services {
			s.TurnRow(sv.Name)
			sv.Requests(s.Stamp, int64(sv.Spec.Scale.Window)/1e6)
		}
	})
}

// The limit holds for any content, including characters that JSON escapes.
func TestLargestFilesFitIntoACommand(t *testing.T) {
	for _, text := range []string{"x", "\n", "<", "\x01", "é", `"`} {
		s := appspec.Spec{Name: "a", Image: "x"}.WithDefaults()
		for n := 1; ; n++ {
			s.Files = []appspec.File{{Target: "/x", Content: strings.Repeat(text, 512*n)}}
			if s.Validate() != nil {
				break
			}
			if _, err := Encode(1, PutService{Spec: s}); err != nil {
				t.Fatalf("%d of %q: %v", 512*n, text, err)
			}
		}
	}
}
