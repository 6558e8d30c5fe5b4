package storage

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/fixture"
)

func startDumpSource(t *testing.T) (backupCommands, fsm.Container) {
	eng, row := fixture.StartProcess(t)
	return backupCommands{engine: eng, clusterID: func() string { return "c" }, unseal: func(s appspec.Spec) (appspec.Spec, error) { return s, nil }}, row
}

func TestDumpSucceedsOnlyWithOutputAndExitCodeZero(t *testing.T) {
	commands, row := startDumpSource(t)
	spec := appspec.Spec{SecretArgs: map[string]string{"password": "correct-horse"}}
	earlier := appspec.Spec{SecretEnv: map[string]string{"DSN": "postgres://db:battery-staple@db/db"}} // the container may still run it
	for script, want := range map[string]string{
		"echo ${secret:password}; echo warning >&2":                 "",
		"echo part; echo denied for ${secret:password} >&2; exit 3": "the dump in db/1 exited with code 3: denied for (secret)",
		`printf '\033[31mbattery-staple' >&2; exit 3`:               "exited with code 3: (secret)",
		"seq 9000 >&2; exit 1":                                      " 8999 9000",
		"echo no tables >&2":                                        "wrote nothing to its standard output: no tables",
		"echo part; exit 137":                                       "was killed (out of memory, or its container stopped)",
	} {
		var out bytes.Buffer
		err := commands.dump(t.Context(), row, fsm.Service{Spec: spec, Revisions: []fsm.Revision{{Spec: earlier}, {Spec: spec}}}, []string{"sh", "-c", script}, &out)
		switch {
		case want == "" && (err != nil || out.String() != "correct-horse\n"):
			t.Errorf("%s: output = %q, error = %v, want only the password", script, &out, err)
		case want != "" && (err == nil || !strings.HasSuffix(err.Error(), want) || len(err.Error()) > fsm.MaxReason):
			t.Errorf("%s: error = %v, want a reason that ends with %q", script, err, want)
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestInterruptedDumpFails(t *testing.T) {
	commands, row := startDumpSource(t)
	broken := writerFunc(func([]byte) (int, error) { return 0, net.ErrClosed })
	if err := commands.dump(t.Context(), row, fsm.Service{}, []string{"echo", "data"}, broken); !errors.Is(err, net.ErrClosed) {
		t.Errorf("error = %v, want that of the writer", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	canceling := writerFunc(func(b []byte) (int, error) { cancel(); return len(b), nil })
	if err := commands.dump(ctx, row, fsm.Service{}, []string{"sh", "-c", "echo part; sleep 600"}, canceling); !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want it canceled", err)
	}
}

func TestOnlyAStallNearTheEndCanCutADumpOff(t *testing.T) {
	const write = 32 << 10
	for name, c := range map[string]struct {
		size, stallAt int64
		perWrite      time.Duration
		want          bool
	}{
		"1 MB/s":              {size: 20 << 20, stallAt: -1, perWrite: 32 * time.Millisecond},
		"0.1 MB/s":            {size: 20 << 20, stallAt: -1, perWrite: 320 * time.Millisecond, want: true},
		"stall in the middle": {size: 20 << 20, stallAt: 10 << 20},
		"stall near the end":  {size: 20 << 20, stallAt: 18 << 20, want: true},
		"stall at the start":  {size: 1400000, want: true},
		"small dump":          {size: 100 << 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &stallDetector{}
			s.to = writerFunc(func(b []byte) (int, error) {
				if time.Sleep(c.perWrite); s.bytes == c.stallAt {
					time.Sleep(2 * time.Second)
				}
				return len(b), nil
			})
			if _, err := io.CopyBuffer(s, io.LimitReader(bytes.NewReader(make([]byte, c.size)), c.size), make([]byte, write)); err != nil || s.mayBeCutOff() != c.want {
				t.Errorf("%s: may be cut off = %t, error = %v, want %t", name, s.mayBeCutOff(), err, c.want)
			}
		})
	}
}
