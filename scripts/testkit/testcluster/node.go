package testcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"orch/proxy"
)

// Node is one orchd process.
type Node struct {
	ID, IP, Dir, Socket string
	// Binary is the path of another release's orchd, or empty for the one that was built.
	Binary string
	// Orchctl is the path of another release's orchctl, or empty for the one that was built.
	Orchctl string
	// ExtraArgs are additional orchd flags.
	ExtraArgs []string
	// Engine is the node's own engine, or nil for the machine's.
	Engine *Engine
	// Manager, if not nil, keeps the node's public port open across restarts.
	Manager ServiceManager
	// Wrapper, if not empty, is a command with arguments that runs orchd.
	Wrapper []string
	// SharedVolumes gives the node the one volume directory of all nodes that set it, as under
	// `orchctl dev up`. By default it has its own, as a machine does.
	SharedVolumes bool
	// VolumeDisk, if not empty, is where the node has its own volume directory. Dir may be on tmpfs.
	VolumeDisk string
	// WorkDir, if not empty, is the directory in which Ctl runs orchctl.
	WorkDir string

	cluster *Cluster
	nodeProcess
	predecessors []nodeProcess // replaced processes that may still be draining connections
	reservations []func()      // Cluster.Down releases them
}

// nodeProcess is one orchd process of a node.
type nodeProcess struct {
	process *os.Process
	done    chan struct{} // closed when the process has exited
	exitErr *error        // valid once done is closed
}

// Row is one line of `orchctl ps -o json`.
type Row struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Node       string `json:"node"`
	Addr       string `json:"addr"`
	Port       int    `json:"port"`
	Status     bool   `json:"status"`
	Turn       int    `json:"turn"`
	Generation uint64 `json:"generation"`
	Phase      string `json:"phase"`
	Image      string `json:"image"`
	Degraded   bool   `json:"degraded"`
	Reason     string `json:"reason"`
}

// Status is the part of `orchctl status -o json` that tests read.
type Status struct {
	ClusterID   string `json:"cluster_id"`
	Leader      string `json:"leader"`
	Term        uint64 `json:"term"`
	CommitIndex uint64 `json:"commit_index"`
	Quorum      bool   `json:"quorum"`
	TurnMode    string `json:"turn_mode"`
	Services    []struct {
		Name             string `json:"name"`
		Desired          int    `json:"desired"`
		Healthy          int    `json:"healthy"`
		Degraded         int    `json:"degraded"`
		Turn             uint64 `json:"turn"`
		RequestsInWindow uint64 `json:"requests_in_window"`
		ScaleReason      string `json:"scale_reason"`
	} `json:"services"`
}

// Event is one line of `orchctl events -o json`.
type Event struct {
	Index   uint64 `json:"index"`
	At      any    `json:"at"`
	Kind    string `json:"kind"`
	Service string `json:"service"`
	Number  int    `json:"number"`
	Node    string `json:"node"`
	Reason  string `json:"reason"`
}

// ProxyPort returns the public port: 80 for root, otherwise 8080.
func ProxyPort() string {
	if os.Getuid() == 0 {
		return "80"
	}
	return "8080"
}

// URL returns the URL of a path on the node's public port.
func (n *Node) URL(path string) string { return "http://" + net.JoinHostPort(n.IP, ProxyPort()) + path }

// VolumeDir is the node's volume directory. It is outside the data directory, so that a test can
// lose either one without the other.
func (n *Node) VolumeDir() string {
	if n.SharedVolumes {
		return filepath.Join(n.cluster.Dir, "volumes")
	}
	return filepath.Join(cmp.Or(n.VolumeDisk, n.Dir), "volumes")
}

func (n *Node) args() []string {
	args := []string{
		"--node-id=" + n.ID, "--addr=" + n.IP, "--data-dir=" + filepath.Join(n.Dir, "data"),
		"--volume-dir=" + n.VolumeDir(), "--socket=" + n.Socket,
		"--proxy-addr=" + net.JoinHostPort(n.IP, ProxyPort()), "--metrics-addr=" + net.JoinHostPort(n.IP, "7483"),
		"--engine=" + n.cluster.Binaries.Engine,
		"--process-image=" + n.cluster.Binaries.Image + "=" + filepath.Join(n.cluster.Binaries.Dir, "acts"),
	}
	if n.Binary == "" { // tests must not contact external registries
		args = append(args, "--registries=off")
	}
	return append(args, n.ExtraArgs...)
}

func (n *Node) env() []string {
	if n.Engine == nil {
		return nil
	}
	return append(os.Environ(), "DOCKER_HOST="+n.Engine.Host)
}

// Start runs orchd and waits until its API responds. If orchd exits instead, the error includes the
// end of its log.
func (n *Node) Start(ctx context.Context) error {
	if err := os.MkdirAll(filepath.Join(n.Dir, "data"), 0o700); err != nil {
		return err
	}
	if err := n.reserveServiceAddresses(); err != nil {
		return err
	}
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := n.command(log)
	if n.Manager != nil {
		closeSockets, err := passStoredSockets(cmd, n.Manager)
		if err != nil {
			return err
		}
		defer closeSockets()
	}
	// Kill the nodes if the test binary is killed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, proc := make(chan error, 1), nodeProcess{done: make(chan struct{}), exitErr: new(error)}
	go func() {
		// The kernel sends Pdeathsig when the thread that started the child exits.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread() // the thread must not exit, because it may have started other nodes
		// proxy.Tune does nothing under the race detector, so let the node inherit the timer slack.
		unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(proxy.TimerSlack), 0, 0, 0)
		defer unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) // restores the default
		err := cmd.Start()
		started <- err
		if err == nil {
			*proc.exitErr = cmd.Wait()
			close(proc.done)
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	for _, f := range cmd.ExtraFiles { // they would keep a port open that the node has dropped
		f.Close()
	}
	proc.process = cmd.Process
	n.nodeProcess = proc
	return Poll(ctx, 10*time.Millisecond, func() error {
		if !n.Running() {
			return fmt.Errorf("%s %w: %v\n%s", n.ID, ErrExited, *n.exitErr, n.Log(20))
		}
		return n.get(ctx, "/-/healthy", nil)
	})
}

// command returns the orchd command with the node's flags.
func (n *Node) command(log *os.File, extraArgs ...string) *exec.Cmd {
	argv := append(append(slices.Clone(n.Wrapper), cmp.Or(n.Binary, filepath.Join(n.cluster.Binaries.Dir, "orchd"))), n.args()...)
	cmd := exec.Command(argv[0], append(argv[1:], extraArgs...)...)
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, n.env()
	return cmd
}

// Running reports whether the process is running.
func (p nodeProcess) Running() bool {
	if p.done == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Pid returns the process ID.
func (p nodeProcess) Pid() int { return p.process.Pid }

// Kill sends SIGKILL and waits.
func (n *Node) Kill() {
	for _, proc := range append(n.predecessors, n.nodeProcess) {
		if proc.Running() {
			proc.process.Kill()
			<-proc.done
		}
	}
}

// Stop sends SIGTERM and returns the exit error, or an error if the process is still running after
// limit.
func (n *Node) Stop(limit time.Duration) error {
	if err := n.process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-n.done:
		return *n.exitErr
	case <-time.After(limit):
		return fmt.Errorf("%s is still running %s after SIGTERM", n.ID, limit)
	}
}

// LogFile returns the path of the node's log.
func (n *Node) LogFile() string { return filepath.Join(n.Dir, "orchd.log") }

// Log returns the last lines of the node's log.
func (n *Node) Log(lines int) string {
	b, err := os.ReadFile(n.LogFile())
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

func (n *Node) orchctl() string {
	return cmp.Or(n.Orchctl, filepath.Join(n.cluster.Binaries.Dir, "orchctl"))
}

// Ctl runs orchctl against this node and returns what it printed; see WithoutSlowRequests.
func (n *Node) Ctl(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, n.orchctl(), append([]string{"--addr", n.Socket}, args...)...)
	cmd.Dir = n.WorkDir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("orchctl %s on %s: %w: %s", strings.Join(args, " "), n.ID, err, out)
	}
	return WithoutSlowRequests(string(out)), nil
}

var slowRequestRE = regexp.MustCompile(`(?m)^waiting( \(\w+\))?: (the node (at|is) .*|the cluster has no leader|` +
	`\S+ is (starting the command|preparing the image and the volumes|creating the container))\n`)

// WithoutSlowRequests removes what orchctl prints about a request that takes long. On a busy machine, any command may
// print that beside its result. The progress of rollouts and other operations stays.
func WithoutSlowRequests(output string) string { return slowRequestRE.ReplaceAllString(output, "") }

// Join joins this node to the cluster of via, using via's token, and returns orchctl's output.
func (n *Node) Join(ctx context.Context, via *Node) (string, error) {
	token, err := via.Ctl(ctx, "token", "show", "-q")
	if err != nil {
		return "", err
	}
	return n.JoinWithToken(ctx, via, token)
}

// JoinWithToken is like Join, but uses the given token.
func (n *Node) JoinWithToken(ctx context.Context, via *Node, token string) (string, error) {
	cmd := exec.CommandContext(ctx, n.orchctl(), "--addr", n.Socket, "join", via.IP+":7480")
	cmd.Stdin = strings.NewReader(token)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("join %s through %s: %w: %s", n.ID, via.ID, err, out)
	}
	return string(out), err
}

// Open returns the body of a successful GET request to the node's API.
func (n *Node) Open(ctx context.Context, path string) (io.ReadCloser, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", n.Socket)
	}
	tr := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://orchd"+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		discardBody(resp.Body)
		return nil, fmt.Errorf("%s%s: %s", n.ID, path, resp.Status)
	}
	return resp.Body, nil
}

// get queries the node's API over its socket, which is cheaper than running orchctl.
func (n *Node) get(ctx context.Context, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	body, err := n.Open(ctx, path)
	if err != nil {
		return err
	}
	defer discardBody(body)
	if into == nil {
		return nil
	}
	return json.NewDecoder(body).Decode(into)
}

// Ready returns nil once the node has caught up and accepts requests.
func (n *Node) Ready(ctx context.Context) error { return n.get(ctx, "/-/ready", nil) }

// PS returns the container table as this node knows it.
func (n *Node) PS(ctx context.Context) (rows []Row, err error) {
	return rows, n.get(ctx, "/v1/ps", &rows)
}

// Status returns the state of the cluster as this node knows it.
func (n *Node) Status(ctx context.Context) (s Status, err error) {
	return s, n.get(ctx, "/v1/status", &s)
}

// Events returns the recent events, using orchctl.
func (n *Node) Events(ctx context.Context) ([]Event, error) {
	out, err := n.Ctl(ctx, "events", "-o", "json")
	if err != nil {
		return nil, err
	}
	var events []Event
	for d := json.NewDecoder(strings.NewReader(out)); d.More(); {
		var e Event
		if err := d.Decode(&e); err != nil {
			return nil, err
		}
		events = append(events, e)
	}
	return events, nil
}

// WaitHealthy waits until there are exactly want rows and all are healthy.
func (n *Node) WaitHealthy(ctx context.Context, want int) ([]Row, error) {
	var rows []Row
	return rows, Poll(ctx, 100*time.Millisecond, func() (err error) {
		if rows, err = n.PS(ctx); err != nil {
			return err
		}
		healthy := 0
		for _, r := range rows {
			if r.Status && r.Phase == "running" {
				healthy++
			}
		}
		if healthy != want || len(rows) != want {
			return fmt.Errorf("%d of %d rows are healthy, want %d of %d: %+v", healthy, len(rows), want, want, rows)
		}
		return nil
	})
}
