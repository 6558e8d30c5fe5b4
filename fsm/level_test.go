package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

// Exactly the commands that an older node could not read require a level, and the key is named.
func TestRequiredLevel(t *testing.T) {
	for name, c := range samples() {
		level, key := RequiredLevel(c)
		want := map[string]struct {
			level int
			key   string
		}{
			"05-put-service-level-2": {2, "spec.health.host"},
			"05-put-service-level-3": {3, "spec.health.silence"},
			"10-set-status-silent":   {3, "silent"},
			"05-put-service-level-4": {4, "spec.volumes[0].if_lost"},
			"11-relaunch-unfit":      {4, "unfit"},
			"16-observe-image":       {4, "image_id"},
			"05-put-service-level-5": {5, "spec.pull"},
			"05-put-service-level-6": {6, "spec.hosts"},
			"05-put-service-level-7": {7, "spec.entrypoint"},
			"05-put-service-level-8": {8, "spec.before"},
			"05-put-service-private": {8, "spec.private"},
			"05-put-service-level-9": {9, "spec.scale.in_flight"},
			"17-take-turns-load":     {9, "busy"},
			"17-take-turns-late":     {10, "ago"},
			"24-label-node":          {8, "id"},
			"25-begin-task":          {8, "service"},
			"26-end-task":            {8, "service"},
			"40-keep-image":          {5, "key"},
			"41-have-image":          {5, "key"},
			"41-have-image-not":      {5, "key"},
			"41-have-image-removed":  {20, "removed"},
			"42-put-registry":        {5, "host"},
			"43-remove-registry":     {5, "host"},
			"44-drop-image":          {5, "key"},
			"50-set-acme":            {7, "by"},
			"50-set-acme-paused":     {12, "acme.paused_until"},
			"51-put-certificate":     {7, "names"},
			"52-ask-certificate":     {7, "name"},
			"53-remove-certificate":  {7, "names"},
			"54-begin-order":         {7, "name"},
			"55-end-order":           {7, "name"},
			"55-end-order-paused":    {12, "pause_until"},
			"55-end-order-failed":    {7, "name"},

			"05-put-service-level-11": {11, "spec.volumes[0].scope"},
			"05-put-service-separate": {11, "spec.separated"},
			"05-put-service-stopped":  {11, "stopped"},
			"23-drain-node-abandon":   {11, "abandon_data"},
			"27-stop-service":         {11, "service"},
			"60-report-volumes":       {11, "node"},
			"61-share-volumes":        {11, "node"},
			"62-remove-volume":        {11, "key"},
			"63-expect-volume":        {11, "key"},
			"64-import-volume":        {11, "key"},
			"65-move-volume":          {11, "key"},
			"66-report-move":          {11, "id"},
			"67-freeze-move":          {11, "id"},
			"68-finish-move":          {11, "id"},
			"69-abort-move":           {11, "id"},

			"05-put-service-before-timeout": {12, "spec.before_timeout"},
			"26-end-task-canceled":          {12, "canceled"},
			"28-time-out-task":              {12, "service"},
			"80-report-memory":              {12, "node"},
			"190-begin-reboot":              {18, "request"},
			"191-advance-reboot":            {18, "seen"},
			"192-stop-reboot":               {18, "reason"},

			"05-put-service-named-user":        {12, "spec.user by name"},
			"05-put-service-container-options": {12, "spec.hostname"},

			"05-put-service-level-13": {13, "spec.secrets"},
			"05-put-service-run-once": {13, "spec.run_once"},
			"16-observe-completed":    {13, "completed"},
			"20-renew-port":           {13, "port"},
			"90-schedule-job":         {13, "service"},
			"91-request-job":          {13, "service"},
			"92-begin-job":            {13, "service"},
			"93-claim-job":            {13, "service"},
			"94-end-job":              {13, "service"},

			"05-put-service-level-14":       {14, "spec.volumes[0].backup"},
			"60-report-volumes-written":     {14, "directories[0].written"},
			"100-request-standby":           {14, "key"},
			"101-begin-standby":             {14, "key"},
			"102-report-standby":            {14, "id"},
			"103-freeze-standby":            {14, "id"},
			"104-confirm-standby":           {14, "id"},
			"105-finish-standby":            {14, "id"},
			"106-abort-standby":             {14, "id"},
			"107-observe-standby":           {14, "key"},
			"108-drop-standby":              {14, "key"},
			"110-set-backup-repository":     {14, "repository"},
			"111-report-backup-failed":      {14, "key"},
			"111-report-backup":             {14, "key"},
			"112-report-prune":              {14, "key"},
			"120-begin-restore":             {14, "request"},
			"121-report-restore":            {14, "id"},
			"122-freeze-restore":            {14, "id"},
			"123-finish-restore":            {14, "id"},
			"124-abort-restore":             {14, "id"},
			"130-request-verification":      {14, "key"},
			"131-begin-verification":        {14, "key"},
			"132-end-verification-canceled": {14, "key"},
			"132-end-verification":          {14, "key"},
			"140-confirm-lease":             {14, "key"},
			"156-report-trial":              {19, "row"},
			"155-set-readiness":             {14, "row"},
			"155-set-readiness-unready":     {14, "row"},

			"05-put-service-level-15": {15, "spec.compress"},
			"29-report-responses":     {15, "node"},

			"160-add-notify-target":    {16, "name"},
			"161-remove-notify-target": {16, "name"},
			"162-update-alerts":        {16, "seen"},
			"163-report-delivery":      {16, "name"},

			"170-set-wireguard":    {17, "mode"},
			"171-report-wireguard": {17, "node"},

			"200-set-dns-login":     {18, "by"},
			"201-set-dns-addresses": {18, "node"},
			"202-report-dns":        {18, "seen"},

			"05-put-service-level-18-suspend": {18, "spec.jobs.report.suspend"},

			"111-report-backup-level-18-warning": {18, "stored.warning"},

			"120-begin-restore-level-18": {18, "volumes[0].from.project"},

			"32-grant-level-18-scope": {18, "person.projects"},

			"05-put-service-level-18-share":    {18, "spec.shared_with"},
			"05-put-service-start-pending":     {18, "start_pending"},
			"05-put-service-if-absent":         {18, "spec.volumes[0].backup.restore_hint"},
			"110-set-backup-repository-export": {18, "repository.export"},
			"27-stop-service-if-pending":       {18, "if_pending"},
			"180-put-project":                  {18, "name"},
			"180-put-project-previews":         {18, "name"},
			"40-keep-image-level-18":           {18, "project"},
			"181-remove-project":               {18, "name"},
			"182-define-names":                 {18, "project"},

			"60-report-volumes-outdated": {20, "directories[0].outdated"},
			"64-import-volume-take-over": {20, "take_over"},
			"70-count-volumes":           {20, "node"},
			"45-move-nodes":              {20, "nodes"},
			"71-accept-volume":           {20, "key"},

			"05-put-service-level-19-rolled-back-images": {19, "rolled_back_images"},
			"40-keep-image-level-19-rolled-back-images":  {19, "restored"},
			"05-put-service-level-19-marks":              {19, "marks"},
			"05-put-service-level-19-alert":              {19, "spec.alert"},
		}[name]
		if samples()[name].Kind() >= KindPutPreview { // all of level 18, whichever key says so
			want.level, want.key = 18, key
		}
		if samples()[name].Kind() == KindCompareStates {
			want.level, want.key = 20, "at"
		}
		if _, ofAtomic := atomicSamples()[name]; ofAtomic {
			want.level, want.key = 20, key
		}
		if _, ofDeployments := deploymentSamples()[name]; ofDeployments {
			want.level, want.key = 19, key
		}
		if _, ofCheckpoints := checkpointSamples()[name]; ofCheckpoints {
			want.level, want.key = 20, key
		}
		if _, ofEnv := keptEnvSamples()[name]; ofEnv {
			want.level, want.key = 20, key
		}
		if _, ofChecks := standbyCheckSamples()[name]; ofChecks {
			want.level, want.key = 20, key
		}
		if samples()[name] == Command(rehearsalSample) {
			want.level, want.key = 19, "rehearsal"
		}
		if _, ofOpening := openedBackupSamples()[name]; ofOpening {
			want.level, want.key = 20, key
		}
		if _, ofReadBacks := readBackSamples()[name]; ofReadBacks {
			want.level, want.key = 20, key
		}
		if _, ofResilience := resilienceSamples()[name]; ofResilience {
			want.level, want.key = 21, key
		}
		if _, isMarked := safeDefaultsMarkSamples()[name]; isMarked {
			want.level, want.key = 23, "marks.safe_defaults"
		}
		if _, ofWorkers := workerSamples()[name]; ofWorkers {
			want.level, want.key = 22, key
		}
		if _, hasNetworks := networkSamples()[name]; hasNetworks {
			want.level, want.key = 23, key
		}
		if _, hasOriginals := originalNameSamples()[name]; hasOriginals {
			want.level, want.key = 23, key
		}
		if _, ofImpairments := impairmentSamples()[name]; ofImpairments {
			want.level, want.key = 22, key
		}
		if _, hasLimit := maxInFlightSamples()[name]; hasLimit {
			want.level, want.key = 22, "spec.max_in_flight"
		}
		if _, ofUpdateOrder := updateOrderSamples()[name]; ofUpdateOrder {
			want.level, want.key = 23, key
		}
		if _, hasOwners := mountOwnerSamples()[name]; hasOwners {
			want.level, want.key = 23, key
		}
		if _, ofRun := runSamples()[name]; ofRun {
			want.level, want.key = 23, key
		}
		if _, ofCertificates := certificateMountSamples()[name]; ofCertificates {
			want.level, want.key = 23, key
		}
		if _, ofImageData := imageDataSamples()[name]; ofImageData {
			want.level, want.key = 23, key
		}
		if _, denies := denySamples()[name]; denies {
			want.level, want.key = 22, "spec.deny"
		}
		if samples()[name] == Command(firstResponseSample()) {
			want.level, want.key = 22, "first_response"
		}
		if _, hasFailed := failedExitSamples()[name]; hasFailed {
			want.level, want.key = 23, "failed"
		}
		if samples()[name] == Command(errorReportSample()) {
			want.level, want.key = 23, "errors"
		}
		if _, hasCode := causeSamples()[name]; hasCode {
			want.level, want.key = 19, "code"
		}
		if level != want.level || key != want.key {
			t.Errorf("%s needs level %d for %q, want %+v", name, level, key, want)
		}
	}
}

// The level is not raised if a node joined after the check.
func TestLevelIsRaisedOnce(t *testing.T) {
	s := twoNodeCluster(t)
	seen := s.Applied
	s = mustApply(t, s, PutNode{Node: Node{ID: "n3", RaftAddr: "r3", APIAddr: "a3"}})
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, SetLevel{Level: 2, Seen: seen}); !errors.Is(err, ErrStale) {
		t.Errorf("after a node joined: %v, want ErrStale", err)
	}
	if s.AtLevel() != 1 {
		t.Fatalf("level %d before it was raised", s.AtLevel())
	}
	s = mustApply(t, s, SetLevel{Level: 2, Seen: s.Applied, By: "alice"})
	if sv, _ := s.Service("acts"); s.AtLevel() != 2 || sv.Added != sv.Revisions[0].At {
		t.Errorf("level %d, acts was added at %d, its first revision is of %d", s.AtLevel(), sv.Added, sv.Revisions[0].At)
	}
	if again := mustApply(t, s, SetLevel{Level: 2, Seen: 1}); again.Changed != s.Changed {
		t.Error("raising the level again changed the state")
	}
}

// The error says what to do.
func TestNewerLevelStopsTheStore(t *testing.T) {
	store := NewStore()
	data, err := Encode(1, InitCluster{ClusterID: "c1", Level: NewestLevel + 1})
	if err != nil {
		t.Fatal(err)
	}
	store.Apply(1, 1, data)
	if err := store.Fatal(); !errors.Is(err, ErrUnknownCommand) || !strings.Contains(err.Error(), "install the release") {
		t.Errorf("a command: %v", err)
	}
	body := []byte(`{"level":99,"cluster_id":"c1","applied":1,"term":1,"changed":1,"stamp":1,"a_later_column":true}`)
	snapshot := append(binary.BigEndian.AppendUint32([]byte(snapshotMagic), crc32.Checksum(body, castagnoli)), body...)
	store = NewStore()
	if err := store.Restore(bytes.NewReader(snapshot)); !errors.Is(err, ErrNewer) || !strings.Contains(err.Error(), "install the release") || store.Fatal() == nil {
		t.Errorf("a snapshot: %v, stopped by %v", err, store.Fatal())
	}
}

// A state at level 1 contains no field that was added later.
func TestFirstReleaseReadsLevelOne(t *testing.T) {
	for key, set := range map[string]func(*State){
		"added":  func(s *State) { s.Services[0].Added = 5 },
		"silent": func(s *State) { s.Containers[0].Silent = 5 },
		"unfit":  func(s *State) { s.Services[0].Unfit = []Unfit{{Node: "n1"}} },
		"hosts": func(s *State) {
			s.Services[0].Spec.Hosts = []string{"a.example"}
			s.Services[0].Revisions = []Revision{{Number: 1, Build: 1, Spec: s.Services[0].Spec}}
		},
	} {
		s := twoNodeCluster(t)
		set(s)
		if err := Check(s); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: %v", key, err)
		}
	}
}

// A node of an earlier release would reject or misread these values.
func TestNewValuesOfOlderKeysNeedComposeLevel(t *testing.T) {
	command, labels := []string{"check"}, map[string]string{}
	for i := range 65 { // earlier releases accept 64
		labels[strconv.Itoa(i)] = ""
	}
	for key, s := range map[string]appspec.Spec{
		"resources.memory_mib": {Resources: appspec.Resources{MemoryMiB: appspec.Unlimited}},
		"resources.cpus":       {Resources: appspec.Resources{CPUs: appspec.Unlimited}},
		"max_body":             {MaxBody: appspec.Unlimited},
		"entrypoint":           {Entrypoint: []string{""}},
		"labels":               {Labels: labels},
		"health.type":          {Health: appspec.Health{Type: appspec.HealthImage}},
		"health.failures":      {Health: appspec.Health{Command: command, Failures: 31}},
		"health.timeout":       {Health: appspec.Health{Command: command, Timeout: appspec.Duration(time.Minute)}},
		"health.interval":      {Health: appspec.Health{Interval: appspec.Duration(2 * time.Hour)}},
		"health.start_timeout": {Health: appspec.Health{StartTimeout: appspec.Duration(24 * time.Hour)}},
	} {
		s.Name, s.Image = "web", "web:1"
		s = s.WithDefaults()
		if err := s.Validate(); err != nil {
			t.Errorf("%s: %v", key, err)
		}
		if level, got := RequiredLevel(PutService{Spec: s}); level != appspec.ComposeLevel || !strings.HasPrefix(got, "spec."+key) {
			t.Errorf("%s needs level %d for %q, want %d", key, level, got, appspec.ComposeLevel)
		}
	}
	earlier := appspec.Spec{Health: appspec.Health{Command: command, Failures: 30, Timeout: appspec.Duration(30 * time.Second), Interval: appspec.Duration(time.Hour),
		StartTimeout: appspec.Duration(10 * time.Minute)}}
	if level, key := RequiredLevel(PutService{Spec: earlier.WithDefaults()}); level >= appspec.ComposeLevel {
		t.Errorf("the largest earlier values need level %d for %s, want an earlier one", level, key)
	}
}
