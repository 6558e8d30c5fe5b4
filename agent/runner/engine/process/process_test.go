package process

import (
	"context"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

const processImage = "served:latest"

func openProcess(t *testing.T, dir string) *Engine {
	t.Helper()
	p, err := Open(Config{Binaries: map[string]string{processImage: enginetest.Service.Binary}, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func processFixture(t *testing.T) enginetest.Fixture {
	p := openProcess(t, t.TempDir())
	t.Cleanup(func() {
		if left, err := os.ReadDir(p.cfg.Dir); err != nil || len(left) != 0 {
			t.Errorf("left in the state directory: %v, %v", left, err)
		}
	})
	return enginetest.Fixture{
		Engine: p, Image: processImage, ProgramPath: enginetest.Service.Binary,
		PauseExternally: func(t *testing.T, c engine.Container) { signalContainer(t, p, c, syscall.SIGSTOP) },
		KillExternally:  func(t *testing.T, c engine.Container) { signalContainer(t, p, c, syscall.SIGKILL) },
		CreateOnly: func(t *testing.T, s engine.Spec) {
			if _, err := p.reserve(s); err != nil {
				t.Fatal(err)
			}
		},
	}
}

func TestContract(t *testing.T) {
	t.Run("process", func(t *testing.T) { enginetest.RunContract(t, processFixture(t)) })
}

func TestExistingVolumeIsNotTouched(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can change the owner of a directory")
	}
	t.Run("process", func(t *testing.T) { enginetest.CheckExistingVolume(t, processFixture(t)) })
}

func signalContainer(t *testing.T, p *Engine, c engine.Container, sig syscall.Signal) {
	t.Helper()
	child, err := p.find(c.ID)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(child.Process.Pid, sig); err != nil {
		t.Fatal(err)
	}
}

// A restarted daemon finds running containers, exited ones, and ones that it had started but not
// yet recorded.
func TestProcessOutlivesDaemon(t *testing.T) {
	dir := t.TempDir()
	p := openProcess(t, dir)
	b := enginetest.Fixture{Engine: p, Image: processImage}
	runningSpec, unrecorded, exitingSpec := b.Spec(t), b.Spec(t), b.Spec(t)
	unrecorded.Name, exitingSpec.Name = unrecorded.Name+"-unrecorded", exitingSpec.Name+"-ends"
	kept, unrecordedContainer, exited := b.MustRun(t, runningSpec), b.MustRun(t, unrecorded), b.MustRun(t, exitingSpec)
	enginetest.WaitForHello(t, enginetest.HostAddr(runningSpec), runningSpec.Name)
	exitedProcess := p.children[exited.ID].Process
	p.mu.Lock()
	before := *p.children[unrecordedContainer.ID]
	p.mu.Unlock()
	before.State, before.Process = engine.StateCreated, processIdentity{}
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	if err := before.save(dir); err != nil {
		t.Fatal(err)
	}
	exitedProcess.killGroup()
	testutil.WaitFor(t, "the end of the process", func() bool { alive, _ := exitedProcess.status(); return !alive })

	q := openProcess(t, dir)
	b = enginetest.Fixture{Engine: q, Image: processImage}
	t.Cleanup(func() {
		for _, s := range []engine.Spec{runningSpec, unrecorded, exitingSpec} {
			if err := q.Kill(context.WithoutCancel(t.Context()), s.Name); err != nil {
				t.Error(err)
			}
		}
	})
	events := q.Events(t.Context(), map[string]string{"case": t.Name()})
	if again := b.MustRun(t, runningSpec); again.ID != kept.ID || again.Addr != kept.Addr {
		t.Fatalf("run after a restart gave %+v; before it was %+v", again, kept)
	}
	if again := b.MustRun(t, unrecorded); again.ID != unrecordedContainer.ID {
		t.Fatalf("an unrecorded process was not adopted: %+v", again)
	}
	if c, err := q.Inspect(t.Context(), exited.ID); err != nil || c.State != "exited" || c.ExitCode != -1 || c.Reason == "" {
		t.Fatalf("container that exited in the meantime = %+v, %v", c, err)
	}
	// The exit of an adopted process is noticed without an Inspect.
	signalContainer(t, q, kept, syscall.SIGKILL)
	select {
	case e := <-events:
		if e.Kind != "die" || e.ID != kept.ID {
			t.Fatalf("event %+v", e)
		}
	case <-time.After(time.Minute):
		t.Fatal("no event for the exit of an adopted container")
	}
	// A third daemon learns of that exit from the record.
	q.Close()
	q = openProcess(t, dir)
	var out enginetest.SyncBuffer
	if err := q.Logs(t.Context(), kept.ID, engine.Output{Follow: true}, &out); err != nil || !strings.Contains(out.String(), "listening") {
		t.Fatalf("logs of a container that exited under an earlier daemon: %q, %v", out.String(), err)
	}
	enginetest.Fixture{Engine: q}.MustStop(t, unrecordedContainer.ID, time.Hour) // SIGTERM must end it
}

func TestReusedPIDIsNotTheContainer(t *testing.T) {
	mine, err := identifyProcess(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if alive, paused := mine.status(); !alive || paused {
		t.Fatalf("this process: alive %v, paused %v", alive, paused)
	}
	for what, other := range map[string]processIdentity{
		"an earlier start": {Pid: mine.Pid, Start: mine.Start - 1, Boot: mine.Boot},
		"an earlier boot":  {Pid: mine.Pid, Start: mine.Start, Boot: "another"},
	} {
		if alive, _ := other.status(); alive {
			t.Errorf("%s is alive", what)
		}
		other.signal(syscall.SIGKILL) // would kill this test if the identity were not checked
	}
}

func TestProcessRefusesDamagedRecord(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/abc.json", []byte(`{"id":`), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := Open(Config{Dir: dir})
	if err == nil {
		p.Close()
		t.Fatal("opened a directory with a damaged record")
	}
	if !strings.Contains(err.Error(), dir+"/abc.json") {
		t.Fatalf("the error does not name the file: %v", err)
	}
}

// The logs of a container that floods its output stay within size × files, and the newest lines
// are kept.
func TestProcessLogIsLimited(t *testing.T) {
	dir := t.TempDir()
	p := openProcess(t, dir)
	b := enginetest.Fixture{Engine: p, Image: processImage}
	s := b.Spec(t)
	s.LogMaxSize, s.LogMaxFiles = "50k", 3
	c := b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	for range 4 {
		if _, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/flood?lines=1000"); err != nil { // 100 kB
			t.Fatal(err)
		}
		testutil.WaitFor(t, "a rotated log", func() bool {
			info, err := os.Stat(dir + "/" + c.ID + ".log")
			return err == nil && info.Size() <= 50<<10
		})
	}
	var sum int64
	for _, f := range logFiles(dir+"/"+c.ID+".log", 3) {
		info, err := os.Stat(f)
		if err != nil {
			t.Fatal(err)
		}
		sum += info.Size()
	}
	if sum > 3*50<<10 {
		t.Fatalf("the logs hold %d bytes", sum)
	}
	if _, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/log?line=newest"); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the newest line", func() bool {
		var out enginetest.SyncBuffer
		if err := p.Logs(t.Context(), c.ID, engine.Output{Lines: 2}, &out); err != nil {
			t.Fatal(err)
		}
		return strings.HasSuffix(out.String(), "x\nnewest\n") && strings.Count(out.String(), "\n") == 2
	})
}

func TestProcessEnvironment(t *testing.T) {
	t.Setenv("A_SECRET_OF_THE_DAEMON", "1")
	p, err := Open(Config{
		Binaries: map[string]string{processImage: enginetest.Service.Binary}, Dir: t.TempDir(), KeepUser: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	b := enginetest.Fixture{Engine: p, Image: processImage}
	dir := t.TempDir()
	s := b.Spec(t, "A=/data", "B=/data/x/y", "C=/database", "ACTS_LISTEN=:1")
	s.Mounts, s.User = []engine.Mount{{Source: dir, Target: "/data"}}, "10001"
	b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	env, err := enginetest.HTTPGet(enginetest.HostAddr(s), "/env")
	if err != nil {
		t.Fatal(err)
	}
	have := "\n" + env + "\n"
	for _, want := range []string{"A=" + dir, "B=" + dir + "/x/y", "C=/database", "ACTS_LISTEN=" + enginetest.HostAddr(s), "LISTEN=" + enginetest.HostAddr(s)} {
		if !strings.Contains(have, "\n"+want+"\n") {
			t.Errorf("no %s in the environment:%s", want, have)
		}
	}
	if strings.Contains(env, "SECRET") {
		t.Error("the daemon's environment reached the container")
	}
}

// A plain process would see the host's file at that path.
func TestProcessRejectsFileMounts(t *testing.T) {
	p, err := Open(Config{Binaries: map[string]string{processImage: enginetest.Service.Binary}, Dir: t.TempDir(), KeepUser: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	s := enginetest.Fixture{Engine: p, Image: processImage}.Spec(t)
	s.Mounts = []engine.Mount{{Source: enginetest.Service.Binary, Target: "/etc/app.conf", ReadOnly: true}}
	if _, err := p.Run(t.Context(), s); err == nil || !strings.Contains(err.Error(), "files: ") {
		t.Errorf("run with a file: %v", err)
	}
}

// The error is reported before anything starts.
func TestUnreachableVolumeDirIsRejected(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Log("only root can run containers as other users; checking only the rule")
	}
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := checkTraversable(dir, 10001, 10001); err == nil || !strings.Contains(err.Error(), "chmod o+x") {
		t.Fatalf("inaccessible directory: err = %v, want advice", err)
	}
	if err := checkTraversable("/tmp", 10001, 10001); err != nil {
		t.Fatalf("accessible directory: %v", err)
	}
}

func TestSlowEventReaderGetsResync(t *testing.T) {
	var p Engine
	events := p.Events(t.Context(), nil)
	for range 2*engine.EventBuffer + 2 {
		p.hub.publish(engine.Event{Kind: "die"})
	}
	for deadline := time.After(time.Minute); ; {
		select {
		case e := <-events:
			if e.Kind == engine.Resync {
				return
			}
		case <-deadline:
			t.Fatal("events were lost without a Resync")
		}
	}
}

func TestLastLines(t *testing.T) {
	for _, c := range []struct {
		in   string
		n    int
		want string
	}{
		{"", 1, ""}, {"a", 1, "a"}, {"a\n", 1, "a\n"}, {"a\nb\n", 1, "b\n"}, {"a\nb", 1, "b"}, {"a\nb\nc\n", 2, "b\nc\n"},
		{"a\nb\n", 5, "a\nb\n"}, {"\n\n", 1, "\n"}, {"a\nb\n", 0, "a\nb\n"},
	} {
		if got := string(lastLines([]byte(c.in), c.n)); got != c.want {
			t.Errorf("last %d lines of %q: %q, want %q", c.n, c.in, got, c.want)
		}
	}
}
