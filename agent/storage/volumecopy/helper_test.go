package volumecopy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

const helperArgument = "volume-helper"

// TestMain lets the test binary act as the helper process.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == helperArgument {
		if err := ServeHelper(context.Background(), os.Stdin); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	testutil.FixPropertyCases()
	if strings.Contains(strings.Join(os.Args, " "), "-test.fuzz") {
		os.Exit(m.Run()) // the fuzzing engine leaves a goroutine
	}
	goleak.VerifyTestMain(m)
}

// The capabilities that orchd.service and orchd-volumes@.service have for files.
const (
	orchdCapabilities  = "-all,+chown,+dac_override,+fowner"
	helperCapabilities = orchdCapabilities + ",+fsetid,+setfcap"
)

// listenAsSystemd starts a helper process with these capabilities for each connection.
func listenAsSystemd(t *testing.T, capabilities string) (Copier, <-chan *os.Process) {
	requireRoot(t)
	if _, err := exec.LookPath("setpriv"); err != nil {
		testutil.Missing(t, "needs setpriv of util-linux")
	}
	self, err := os.Executable()
	must(t, err)
	address := &net.UnixAddr{Net: "unix", Name: fmt.Sprintf("@volumecopy-%d-%s", os.Getpid(), t.Name()[len(t.Name())/2:])}
	listener, err := net.ListenUnix("unix", address)
	must(t, err)
	var running sync.WaitGroup
	started := make(chan *os.Process, 100)
	running.Go(func() {
		for {
			conn, err := listener.AcceptUnix()
			if err != nil {
				return
			}
			socket, _ := conn.File()
			cmd := exec.Command("setpriv", "--inh-caps=-all", "--bounding-set="+capabilities, self, helperArgument)
			cmd.Stdin, cmd.Stderr = socket, os.Stderr
			if err := cmd.Start(); err != nil {
				t.Errorf("start the helper: %v", err)
			}
			started <- cmd.Process
			socket.Close()
			conn.Close()
			running.Go(func() { cmd.Wait() })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return Copier{HelperSocket: address.Name}, started
}

// inBothProcesses runs a test with and without the helper.
func inBothProcesses(t *testing.T, test func(*testing.T, Copier)) {
	t.Run("in process", func(t *testing.T) { test(t, Copier{HelperSocket: filepath.Join(t.TempDir(), "missing")}) })
	t.Run("helper", func(t *testing.T) {
		copier, started := listenAsSystemd(t, helperCapabilities)
		if test(t, copier); len(started) == 0 {
			t.Error("no helper was started")
		}
	})
}

func requireErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("error = %v, want one with %q", err, want)
	}
}

func TestMissingCapabilityIsNeverSilent(t *testing.T) {
	for want, prepare := range map[string]func(name string) error{
		"set mode 2755: the file system stored 0755": func(name string) error {
			return errors.Join(os.Chown(name, 70, 70), unix.Chmod(name, 0o2755))
		},
		`set extended attribute "security.capability"`: func(name string) error {
			return unix.Setxattr(name, "security.capability", []byte(netBindCapability), 0)
		},
	} {
		t.Run(want[:8], func(t *testing.T) {
			m := newTestCopy(t)
			m.copier, _ = listenAsSystemd(t, orchdCapabilities)
			writeAt(t, m.source+"/program", 0, []byte("x"))
			must(t, prepare(m.source+"/program"))
			r := m.tryRound(t.Context(), true)
			requireErrorText(t, r.receiveErr, want)
			requireErrorText(t, r.sendErr, want)
			_, err := m.copier.Import(t.Context(), bytes.NewReader(export(t, m.source)), t.TempDir(), 0)
			requireErrorText(t, err, want)
		})
	}
}

func TestRoundSucceedsAfterHelperWasKilled(t *testing.T) {
	m := newTestCopy(t)
	copier, started := listenAsSystemd(t, helperCapabilities)
	m.copier = copier
	writeAt(t, m.source+"/data", 0, randomBytes(1, 8<<20))
	m.wrap = afterReading(4<<20, func(net.Conn) { (<-started).Kill() })
	r := m.tryRound(t.Context(), true)
	requireErrorText(t, r.receiveErr, "the volume helper returned no result")
	if r.sendErr == nil {
		t.Error("Send succeeded although the helper was killed")
	}
	m.wrap = nil
	if stats := m.round(t, true); stats.SentBytes > 6<<20 {
		t.Errorf("the second round sent %d bytes, want it to keep what the first had written", stats.SentBytes)
	}
}

func TestSocketWithoutListenerIsAnError(t *testing.T) {
	m := newTestCopy(t)
	m.copier.HelperSocket = filepath.Join(t.TempDir(), "s")
	must(t, unix.Mknod(m.copier.HelperSocket, unix.S_IFSOCK|0o600, 0))
	r := m.tryRound(t.Context(), true)
	requireErrorText(t, r.receiveErr, "systemctl restart orchd-volumes.socket")
	requireErrorText(t, r.sendErr, "systemctl restart orchd-volumes.socket")
}

func TestHelperRefusesUnknownRequests(t *testing.T) {
	copier, _ := listenAsSystemd(t, helperCapabilities)
	for _, operation := range []string{"defragment", operationReceive} {
		helper, err := copier.startHelper(t.Context(), helperRequest{Operation: operation})
		must(t, err)
		_, err = helper.importTar(t.Context(), strings.NewReader(""))
		requireErrorText(t, err, fmt.Sprintf("no operation %q with 1 descriptors", operation))
	}
}

func TestImportFailsIfItsReaderFailsAfterTheArchive(t *testing.T) {
	inBothProcesses(t, func(t *testing.T, copier Copier) {
		source, target, failure := t.TempDir(), t.TempDir(), errors.New("the upload broke")
		writeAt(t, source+"/file", 0, []byte("x"))
		_, err := copier.Import(t.Context(), io.MultiReader(bytes.NewReader(export(t, source)), iotest.ErrReader(failure)), target, 0)
		if !errors.Is(err, failure) {
			t.Errorf("Import = %v, want %v", err, failure)
		}
		requireEmpty(t, target)
	})
}

// During an upgrade, the helper and orchd may be of different releases.
func TestHelperReportKeepsItsReleasedFormat(t *testing.T) {
	const want = `{"stats":{"Files":1,"Bytes":2,"SentBytes":3,"TotalBytes":4},"done":true}`
	got, err := json.Marshal(helperReport{Stats: Stats{Files: 1, Bytes: 2, SentBytes: 3, TotalBytes: 4}, Done: true})
	if err != nil || string(got) != want {
		t.Errorf("report = %s, %v; want %s", got, err, want)
	}
}
