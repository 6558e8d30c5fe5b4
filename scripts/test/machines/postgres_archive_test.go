package machines_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const (
	archiveService = "postgres-archive" // and its volume
	// archiveStepTimeout leaves time for the later steps if one waits in vain.
	archiveStepTimeout = 10 * time.Minute
)

// archiveScenario is a lab with the databases shop and blog, their archive, and a writer for each.
type archiveScenario struct {
	*scenario
	// by is a machine that is up, and runs the commands.
	by         *machines.Machine
	clients    sync.WaitGroup
	clientsCtx context.Context
	shop, blog rowWriter
	monitor    *url.URL // of a role that sees all of pg_stat_replication
	syncStates stateCounter
	moments    []moment
}

// TestPostgresArchive implements `make test-postgres-archive`. CASE=measure only measures, for longer.
func TestPostgresArchive(t *testing.T) {
	deb, selected := testutil.ProofPackage(t), testutil.ProofCase()
	if selected != "" && selected != "measure" {
		t.Fatalf("CASE=%s: expected measure, or no case", selected)
	}
	a := &archiveScenario{scenario: newScenario(t, deb)}
	var stopClients context.CancelFunc
	a.clientsCtx, stopClients = context.WithCancel(a.ctx)
	defer a.clients.Wait()
	defer stopClients()
	a.waitForCluster()
	a.by = a.Machines[0]
	image := a.loadPostgresImage(a.by)
	if !a.step("start", func() { a.startArchive(image) }) {
		return
	}
	if selected == "measure" {
		a.step("total-loss", func() { a.measureTotalLoss(func() {}) })
		a.step("commits", func() { a.measureCommits(time.Minute) })
		return
	}
	if !a.step("primary-lost", a.losePrimary) {
		return
	}
	a.step("receiver-lost", a.loseReceiver)
	a.step("restore-as", func() { a.measureTotalLoss(a.restoreCopies) })
	a.step("slot", a.checkSlotAdvances)
	a.step("gap", a.checkGap)
	a.step("restore-in-place", a.restoreInPlace)
	a.step("throughout", a.checkThroughout)
	a.step("commits", func() { a.measureCommits(8 * time.Second) })
}

// step runs a subtest, and shows the state of the cluster if it fails.
func (a *archiveScenario) step(name string, run func()) bool {
	whole := *a.scenario
	defer func() { a.t, a.ctx = whole.t, whole.ctx }()
	return whole.t.Run(name, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(whole.ctx, archiveStepTimeout)
		defer cancel()
		a.t, a.ctx = t, ctx
		defer func() {
			if t.Failed() {
				out, err := a.by.Exec(whole.ctx, `orchctl status; orchctl volume ls; orchctl events
orchctl postgres status; orchctl logs -t postgres-archive
orchctl logs -t db --grep 'ERROR|FATAL|WARNING|slot' | tail -n 60`)
				t.Log(out, err)
			}
		}()
		run()
		a.logProgress(name + " has ended")
	})
}

func (a *archiveScenario) startArchive(image string) {
	a.offerBackupRepository()
	a.runOn(a.by, "orchctl postgres start --image "+image)
	a.runOn(a.by, "{ orchctl get db; echo 'public_port: 5432'; } | orchctl apply -f - --yes --wait 0")
	for name, w := range map[string]*rowWriter{"shop": &a.shop, "blog": &a.blog} {
		a.output(a.by, "orchctl postgres create "+name)
		a.output(a.by, fmt.Sprintf("orchctl postgres psql --database %s -c %q", name, createNumbered))
		w.url = a.databaseURL(name)
		a.keepUsing(w.url, w.write)
	}
	a.superuserSQL("GRANT pg_monitor TO app")
	a.syncStates.counts = map[string]int{}
	a.monitor = a.databaseURL("app")
	a.keepUsing(a.monitor, a.syncStates.sample)
	a.checkBackupRepository()

	a.runOn(a.by, "orchctl postgres archive on")
	a.runOn(a.by, `orchctl get postgres-archive | sed -e '/restore_after:/d' \
  -e 's/^\( *\)if_lost: restore/&\n\1restore_after: 1m/' | orchctl apply -f - --yes --wait 5m`)
	a.waitForRanges(1)
	a.waitForSlots("0/0")
}

func (a *archiveScenario) databaseURL(name string) *url.URL {
	a.t.Helper()
	address, err := url.Parse(a.output(a.by, "orchctl postgres url "+name))
	a.must(err)
	return address
}

func (a *archiveScenario) superuserSQL(statement string) string {
	a.t.Helper()
	return a.output(a.by, fmt.Sprintf("orchctl postgres psql --superuser -XAtc %q", statement))
}

// expectFailure runs a command that must fail, and print the text.
func (a *archiveScenario) expectFailure(command, text string) {
	a.t.Helper()
	out := a.output(a.by, "if "+command+"; then echo succeeded; fi")
	a.t.Logf("%s\n%s", command, out)
	if strings.HasSuffix(out, "succeeded") || !strings.Contains(out, text) {
		a.t.Errorf("%s: want a failure with %q", command, text)
	}
}

type archiveRange struct{ From, Until time.Time }

// waitForPresent waits until the newest range reaches the present.
func (a *archiveScenario) waitForPresent() (ranges []archiveRange) {
	a.t.Helper()
	start := time.Now()
	a.waitFor(func() error {
		out, err := a.by.Exec(a.ctx, "orchctl postgres status -o json 2>/dev/null || true")
		if err != nil {
			return err
		}
		var status struct {
			Archive struct{ Ranges []archiveRange }
		}
		if err := json.Unmarshal([]byte(out), &status); err != nil {
			return fmt.Errorf("status = %q: %w", out, err)
		}
		if ranges = status.Archive.Ranges; len(ranges) == 0 || ranges[len(ranges)-1].Until.Before(start) {
			return fmt.Errorf("status = %s, want a range that reaches %v", out, start)
		}
		return nil
	})
	return ranges
}

func (a *archiveScenario) waitForRanges(want int) []archiveRange {
	a.t.Helper()
	ranges := a.waitForPresent()
	if len(ranges) != want {
		a.t.Errorf("ranges = %v, want %d", ranges, want)
	}
	return ranges
}

// waitForSlots waits until every member has a valid slot that keeps no WAL from before a position.
func (a *archiveScenario) waitForSlots(position string) {
	a.t.Helper()
	query := fmt.Sprintf(`SELECT wal_status <> 'lost' AND restart_lsn > '%s', wal_status, restart_lsn
		FROM pg_replication_slots WHERE slot_name = 'orch_archive'`, position)
	for n := 1; n <= 3; n++ {
		a.waitFor(func() error {
			out, err := a.by.Exec(a.ctx, fmt.Sprintf(`orchctl exec db/%d -- psql -d postgres -XAtc "%s"`, n, query))
			if err == nil && !strings.HasPrefix(out, "t|") {
				err = fmt.Errorf("slot of db/%d = %q, want a valid one after %s", n, out, position)
			}
			return err
		})
	}
}

// readyContainer returns the primary of db, or the receiver.
func (a *archiveScenario) readyContainer(service string) (m *machines.Machine, number int) {
	a.t.Helper()
	a.waitFor(func() error {
		out, err := a.by.Exec(a.ctx, "orchctl ps -o json "+service)
		if err != nil {
			return err
		}
		var all []struct {
			testcluster.Row
			Ready *bool
		}
		if err := json.Unmarshal([]byte(out), &all); err != nil {
			return err
		}
		for _, c := range all {
			if c.Status && (service == archiveService || c.Ready != nil && *c.Ready) {
				i := slices.IndexFunc(a.Machines, func(m *machines.Machine) bool { return m.Instance == c.Node })
				m, number = a.Machines[i], c.Number
				return nil
			}
		}
		return fmt.Errorf("containers of %s = %s, want a ready one", service, out)
	})
	return m, number
}

// whileLost cuts a machine's power, and afterwards waits until any machine can be lost again.
func (a *archiveScenario) whileLost(m *machines.Machine, run func()) {
	a.t.Helper()
	a.by = m.Others()[0]
	a.must(m.Kill(a.ctx))
	func() {
		defer func() { a.must(m.Start(a.clientsCtx)) }() // also after a failure, for the later steps
		run()
	}()
	a.waitForCluster()
	a.waitFor(func() error {
		_, err := a.by.Exec(a.ctx, "orchctl exec etcd -- etcdctl --endpoints "+
			"https://etcd-1.etcd.orch:2379,https://etcd-2.etcd.orch:2379,https://etcd-3.etcd.orch:2379 endpoint health")
		return err
	})
	a.waitFor(func() error {
		const query = `SELECT count(*) = 2 AND bool_or(sync_state = 'sync') FROM pg_stat_replication
			WHERE state = 'streaming' AND application_name LIKE 'db-%'`
		var streaming bool
		if a.scanRow(a.monitor, query, &streaming); !streaming {
			return errors.New("a standby is missing")
		}
		return nil
	})
	a.waitForSlots("0/0")
}

func (a *archiveScenario) losePrimary() {
	primary, _ := a.readyContainer("db")
	if receiver, _ := a.readyContainer(archiveService); receiver == primary {
		a.runOn(a.by, "orchctl volume move postgres-archive "+primary.Others()[0].Instance+" --wait 5m")
		a.waitForRanges(1)
	}
	a.moments = append(a.moments, a.takeMoment("before"))
	a.whileLost(primary, func() {
		between := a.takeMoment("between")
		a.moments = append(a.moments, a.momentWithoutPrimary(), between)
		a.waitForRanges(1)
	})
}

func (a *archiveScenario) loseReceiver() {
	start := time.Now()
	a.waitFor(func() error { // the standby copy may have been on the lost machine
		copied, _, err := a.archiveAges(a.ctx)
		if err == nil && time.Now().Add(-copied).Before(start) {
			err = fmt.Errorf("the standby copy is %v old, want a new one", copied)
		}
		return err
	})
	receiver, _ := a.readyContainer(archiveService)
	primary, _ := a.readyContainer("db")
	a.t.Logf("the receiver is on %s, and the primary on %s", receiver.Name, primary.Name)
	a.moments = append(a.moments, a.takeMoment("uncopied")) // the standby copy lacks it
	a.waitForRanges(1)
	a.whileLost(receiver, func() {
		a.moments = append(a.moments, a.takeMoment("unreceived"))
		a.waitForRanges(1)
		if successor, _ := a.readyContainer(archiveService); successor == receiver {
			a.t.Errorf("the receiver is still on %s", receiver.Name)
		}
	})
	a.moments = append(a.moments, a.takeMoment("after"))
	a.waitForRanges(1)
	a.runOn(a.by, "orchctl postgres status")
}

func (a *archiveScenario) expectRows(address *url.URL, m moment) {
	a.t.Helper()
	var got []int64
	a.scanRow(address, selectNumbers, &got)
	if !slices.Equal(got, m.numbers) {
		a.t.Errorf("%s: the restored database lacks the rows %v, and has the later rows %v",
			m.name, missingFrom(got, m.numbers), missingFrom(m.numbers, got))
	}
	a.t.Logf("%s: %d rows", m.name, len(got))
}

func (a *archiveScenario) restoreCopy(m moment) {
	a.t.Helper()
	name, start := "shop_"+m.name, time.Now()
	out, err := a.by.Exec(a.ctx, "orchctl postgres restore --database shop --as "+name+m.flag())
	if err != nil {
		a.t.Error(err)
		return
	}
	a.t.Logf("the restore of %s took %.0f s:\n%s", name, time.Since(start).Seconds(), out)
	a.expectRows(a.databaseURL(name), m)
}

func (a *archiveScenario) restoreCopies() {
	for _, m := range a.moments {
		a.restoreCopy(m)
	}
}

// restoreInPlace goes back to a time between the losses, which is now in the older of two ranges.
func (a *archiveScenario) restoreInPlace() {
	m := a.moments[slices.IndexFunc(a.moments, func(m moment) bool { return m.name == "between" })]
	a.shop.writing.Lock()
	resume := sync.OnceFunc(a.shop.writing.Unlock)
	defer resume()
	start := time.Now()
	a.runOn(a.by, "orchctl postgres restore --database shop"+m.flag())
	a.expectRows(a.shop.url, m)
	if len(a.blog.acks.since(start)) == 0 {
		a.t.Error("blog took no write during the restore")
	}
	previous := regexp.MustCompile(`shop_\d{8}_\d{6}`).FindString(a.output(a.by, "orchctl postgres ls"))
	if previous == "" {
		a.t.Fatal("postgres ls does not list the previous database")
	}
	var kept []int64
	a.must(json.Unmarshal([]byte(a.output(a.by, "orchctl postgres psql --superuser --database "+previous+
		" -XAtc 'SELECT json_agg(number ORDER BY number) FROM numbered'")), &kept))
	if lost := missingFrom(kept, a.shop.acknowledged()); len(lost) > 0 {
		a.t.Errorf("%s lacks the acknowledged rows %v", previous, lost)
	}
	resume()
	a.waitForRows()
}

// switchWAL makes the primary begin a new segment, and delete those that nothing keeps.
func (a *archiveScenario) switchWAL() {
	a.t.Helper()
	a.superuserSQL("SELECT pg_logical_emit_message(false, 'test', ''), pg_switch_wal(); CHECKPOINT")
}

// checkSlotAdvances writes more than the 256 MiB that the slot stays behind the archive.
func (a *archiveScenario) checkSlotAdvances() {
	position := a.superuserSQL("SELECT pg_current_wal_lsn()")
	a.superuserSQL("SELECT pg_logical_emit_message(false, 'test', ''), pg_switch_wal() FROM generate_series(1, 18)")
	a.waitForSlots(position)
	a.waitForRanges(1)
	a.waitFor(func() error { // a scheduled run may be in progress
		_, err := a.by.Exec(a.ctx, "orchctl job run postgres-archive/check && orchctl status --check")
		return err
	})
}

// loseSlot stops the archive until the primary has deleted WAL that it lacks, and returns a time in that WAL.
func (a *archiveScenario) loseSlot() moment {
	const configure = "orchctl postgres patronictl edit-config --force --quiet " +
		"--pg max_slot_wal_keep_size=%s --pg wal_keep_size=%s"
	a.runOn(a.by, "orchctl stop postgres-archive")
	a.runOn(a.by, fmt.Sprintf(configure, "64MB", "64MB"))
	inGap := a.takeMoment("gap")
	segment := a.superuserSQL("SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 9)")
	a.waitFor(func() error {
		a.switchWAL()
		oldest := a.superuserSQL("SELECT min(substr(name, 9)) FROM pg_ls_waldir() WHERE length(name) = 24")
		if oldest <= segment {
			return fmt.Errorf("the oldest segment is %s, want one after %s", oldest, segment)
		}
		return nil
	})
	a.t.Log("slots:\n" + a.superuserSQL("SELECT slot_name, wal_status, restart_lsn FROM pg_replication_slots"))
	a.runOn(a.by, fmt.Sprintf(configure, "2GB", "256MB"))
	a.runOn(a.by, "orchctl start postgres-archive")
	return inGap
}

// waitForFailedCheck runs the archive's check until it has failed. A scheduled run in progress delays that.
func (a *archiveScenario) waitForFailedCheck(cause string) {
	a.t.Helper()
	a.waitFor(func() error {
		out := a.output(a.by, "orchctl status")
		if strings.Contains(out, cause) {
			return nil
		}
		_, err := a.by.Exec(a.ctx, "orchctl job run postgres-archive/check")
		if err == nil {
			a.t.Fatalf("the check passed, want a failure with %q", cause)
		}
		return fmt.Errorf("status = %s, want %q; the last run: %w", out, cause, err)
	})
}

func (a *archiveScenario) checkGap() {
	inGap := a.loseSlot()
	ranges := a.waitForRanges(2)
	if slices.ContainsFunc(ranges, func(r archiveRange) bool {
		return r.From.Before(inGap.time) && r.Until.After(inGap.time)
	}) {
		a.t.Errorf("ranges = %v, want none with %v", ranges, inGap.time)
	}
	a.waitForFailedCheck("the archive has a gap after")
	a.expectFailure("orchctl status --check", "postgres-archive/check")
	a.expectFailure("orchctl postgres restore --database shop --as shop_gap"+inGap.flag(), "cannot restore")
	if databases := a.output(a.by, "orchctl postgres ls"); strings.Contains(databases, "shop_gap") {
		a.t.Errorf("the refused restore has left a database:\n%s", databases)
	}
	a.restoreCopy(a.takeMoment("resumed"))
	a.waitForSlots("0/0")
}

// checkThroughout checks what had to hold during all earlier steps.
func (a *archiveScenario) checkThroughout() {
	acknowledged := a.blog.acknowledged()
	var got []int64
	a.scanRow(a.blog.url, selectNumbers, &got)
	if lost := missingFrom(got, acknowledged); len(lost) > 0 {
		a.t.Errorf("blog lacks the acknowledged rows %v", lost)
	}
	a.t.Logf("blog has %d acknowledged rows; their longest pause was %.1f s", len(acknowledged),
		a.blog.acks.longestGap(a.moments[0].time).Seconds())

	a.syncStates.mu.Lock()
	defer a.syncStates.mu.Unlock()
	counts := a.syncStates.counts
	a.t.Logf("samples of the archive's sync_state: %v", counts)
	if counts["async"] == 0 || len(counts) != 1 {
		a.t.Error("want the archive to be async in all samples")
	}
}
