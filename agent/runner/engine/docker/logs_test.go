package docker

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

// scriptedLog is a container whose script prints with "a N" and waits with "await FILE".
type scriptedLog struct {
	t          *testing.T
	d          *Engine
	id, shared string
}

func runScriptedLog(t *testing.T, terminal bool, script string) scriptedLog {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	shared := withShell(t, &s)
	s.TTY, s.Entrypoint = terminal, []string{"sh", "-c", `a() { head -c $1 /dev/zero | tr '\0' a; }
		await() { until [ -e /shared/$1 ]; do sleep 0.05; done; }; await start; ` + script}
	l := scriptedLog{t, d, b.MustRun(t, s).ID, shared}
	l.release("start")
	return l
}

func (l scriptedLog) release(name string) {
	mustAll(l.t, os.WriteFile(filepath.Join(l.shared, name), nil, 0o644))
}

// abbreviate writes a run of the letter a as its length, and a line's end as "|".
func abbreviate(text string) string {
	text = regexp.MustCompile(`aa+`).ReplaceAllStringFunc(text, func(run string) string { return fmt.Sprint(len(run)) })
	return strings.NewReplacer("\r\n", "|", "\n", "|").Replace(text)
}

func (l scriptedLog) read(o engine.Output) string {
	var out strings.Builder
	mustAll(l.t, l.d.Logs(l.t.Context(), l.id, o, &out))
	return abbreviate(out.String())
}

func (l scriptedLog) waitFor(text string) {
	l.t.Helper()
	testutil.WaitFor(l.t, text, func() bool { return strings.Contains(l.read(engine.Output{}), text) })
}

func (l scriptedLog) expect(o engine.Output, want string) {
	l.t.Helper()
	if got := l.read(o); got != want {
		l.t.Errorf("logs with %+v = %.300q, want %q", o, got, want)
	}
}

// times returns the time of each line, and checks that they increase.
func (l scriptedLog) times(o engine.Output) (times []time.Time) {
	l.t.Helper()
	o.Times = true
	for line := range strings.SplitSeq(strings.TrimSuffix(l.read(o), "|"), "|") {
		stamp, text, _ := strings.Cut(line, " ")
		at, err := time.Parse(time.RFC3339Nano, stamp)
		if err != nil || strings.Contains(text, "Z ") || len(times) > 0 && !at.After(times[len(times)-1]) {
			l.t.Fatalf("line %.200q after %v: %v; want one time, which is later", line, times, err)
		}
		times = append(times, at)
	}
	return times
}

func TestLongLineStaysWholeAroundTheOtherStream(t *testing.T) {
	l := runScriptedLog(t, false, `echo first; a 20000; await errors; seq 30 >&2
		await end; echo END; echo last; await exit`)
	l.waitFor("16384")
	l.release("errors")
	l.waitFor("30|")
	numbers := ""
	for i := range 30 {
		numbers += fmt.Sprint(i+1, "|")
	}
	l.expect(engine.Output{Lines: 2, SkipUnfinished: true}, "29|30|")
	next := l.times(engine.Output{SkipUnfinished: true})[30].Add(1)
	var tail, resumed enginetest.SyncBuffer
	done := make(chan error, 2)
	go func() { done <- l.d.Logs(t.Context(), l.id, engine.Output{Follow: true, Lines: 1}, &tail) }()
	go func() { done <- l.d.Logs(t.Context(), l.id, engine.Output{Follow: true, Since: next}, &resumed) }()
	testutil.WaitFor(t, "the last line", func() bool { return tail.String() != "" })
	l.release("end")
	l.waitFor("last")
	l.expect(engine.Output{}, "first|"+numbers+"20000END|last|")
	l.expect(engine.Output{Lines: 2}, "20000END|last|")
	l.expect(engine.Output{Lines: 100}, "first|"+numbers+"20000END|last|")
	l.expect(engine.Output{Since: l.times(engine.Output{})[31]}, "20000END|last|")
	testutil.WaitFor(t, "the followers", func() bool { // Docker may end a stream before the last output
		return strings.Contains(tail.String(), "last") && strings.Contains(resumed.String(), "last")
	})
	l.release("exit")
	mustAll(t, <-done, <-done)
	if got := abbreviate(tail.String() + resumed.String()); got != "30|20000END|last|20000END|last|" {
		t.Errorf("followed from the last line and from a time: %.300q", got)
	}
}

func TestLogLinesAreWholeUpToTheLimit(t *testing.T) {
	for _, terminal := range []bool{false, true} {
		t.Run(fmt.Sprint("terminal-", terminal), func(t *testing.T) {
			l := runScriptedLog(t, terminal, `for n in 16384 1048576 1048586 300000; do a $n; echo; done
				echo; printf end`)
			l.waitFor("end")
			l.expect(engine.Output{}, "16384|1048576|1048576|10|300000||end|")
			l.expect(engine.Output{Lines: 3}, "300000||end|")
			l.times(engine.Output{})
		})
	}
}

func TestLastLinesWithoutNewlineAreNotJoined(t *testing.T) {
	l := runScriptedLog(t, false, `printf out; printf err >&2`)
	testutil.WaitFor(t, "the exit", func() bool {
		c, err := l.d.Inspect(t.Context(), l.id)
		return err == nil && c.State == engine.StateExited
	})
	l.expect(engine.Output{Follow: true, Lines: 2}, "out|err|")
	l.expect(engine.Output{Follow: true}, "out|err|")
}

func TestLastLineOfARunIsNotJoinedToTheNextRun(t *testing.T) {
	l := runScriptedLog(t, false, `echo first; [ -e /shared/again ] && await exit; printf last`)
	testutil.WaitFor(t, "the exit", func() bool {
		c, err := l.d.Inspect(t.Context(), l.id)
		return err == nil && c.State == engine.StateExited
	})

	l.release("again")
	mustAll(t, l.d.api().ContainerStart(t.Context(), l.id, container.StartOptions{}))
	testutil.WaitFor(t, "the second run", func() bool { return strings.Count(l.read(engine.Output{}), "first") == 2 })
	l.expect(engine.Output{SkipUnfinished: true}, "first|last|first|")
}

func TestAPIGivesTheSameLinesAsTheFiles(t *testing.T) {
	for _, terminal := range []bool{false, true} {
		l := runScriptedLog(t, terminal, `printf '<"\\\\\377>\n'; echo error >&2; a 40000; echo; echo end`)
		l.waitFor("end")
		c, err := l.d.api().ContainerInspect(t.Context(), l.id)
		mustAll(t, err)

		read := func(src logSource, want logRange) (lines string) {
			j := &lineJoiner{terminal: terminal, emit: func(line logLine) error {
				lines += fmt.Sprint(line.at, " ", abbreviate(string(line.text)))
				return nil
			}}
			mustAll(t, l.d.readLog(t.Context(), src, want, j))
			return lines
		}

		files := logSource{id: l.id}
		if files.path, files.hasFiles = logPathOf(c); !files.hasFiles {
			t.Fatalf("the log %+v has no files to read", c.HostConfig.LogConfig)
		}
		for _, want := range []logRange{{}, {last: 2}} {
			if got, fromAPI := read(files, want), read(logSource{id: l.id}, want); got != fromAPI {
				t.Errorf("terminal %t, %+v: the files have %q, and the API %q", terminal, want, got, fromAPI)
			}
		}
	}
}
