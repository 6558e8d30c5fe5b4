// Package chaos has the command that injects a fault into a cluster and measures its impact.
package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm/appspec"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

type invocation struct{ selection.Invocation }

// Limits of the chaos command.
const (
	// probeMargin is how long probes run before a fault and after recovery.
	probeMargin = time.Second
	// maxProbeRate is in requests per second. It is a light load for any cluster, and enough to
	// detect a 100 ms outage.
	maxProbeRate = 100
)

// chaosOptions holds the arguments and flags of `orchctl chaos`.
type chaosOptions struct {
	faults  []api.Fault
	service string
	number  int
	pause   time.Duration
	within  time.Duration
	rate    int
	yes     bool
}

// Chaos returns 'orchctl chaos'.
func (a Commands) Chaos() *cobra.Command {
	opts := chaosOptions{}
	cmd := &cobra.Command{
		Use: "chaos [" + strings.ReplaceAll(api.JoinOr(api.Faults), " or ", ", ") + "]", Short: "Inject a fault and measure its impact",
		Long: `Inject a fault and measure its impact.

  leader   kill the leader's daemon; its containers keep running
  crash    kill a container
  pause    freeze a container for the duration of --pause

If the node that receives this command is the leader, the leader fault first transfers
leadership to another node, and then kills that node's daemon.

Without arguments, all three faults are injected in turn. The command shows its targets and
asks for confirmation first. If the cluster cannot tolerate a fault, it explains why and does
nothing. During each fault it sends requests to the public port of every node. The cluster
recovers automatically, even if this command is interrupted.

The exit code is 0 if the cluster recovered within --within and only requests on the faulted
node or container failed. Otherwise it is 1.`,
		Example:   "  orchctl chaos\n  orchctl chaos leader\n  orchctl chaos crash --service acts/2 --yes",
		ValidArgs: []string{string(api.LeaderKilled), string(api.ContainerCrashed), string(api.ContainerPaused)},
	}

	f := cmd.Flags()
	f.StringVar(&opts.service, "service", "", "Target SERVICE or SERVICE/NUMBER (default: the first that can tolerate the fault)")
	f.DurationVar(&opts.pause, "pause", 5*time.Second, "How long to freeze the container")
	f.DurationVar(&opts.within, "within", time.Minute, "Maximum time to wait for recovery")
	f.IntVar(&opts.rate, "rate", 20, "Requests per second across all nodes (0 to send none)")
	f.BoolVarP(&opts.yes, "yes", "y", false, "Do not prompt for confirmation")

	rule := selection.Rule{Flag: "service", Changes: true}
	return selection.Bind(cmd, a.Session, rule, func(a invocation, args []string) error {
		if err := opts.parseArgs(args); err != nil {
			return err
		}
		if a.Project.Strict && opts.service == "" && !slices.Equal(opts.faults, []api.Fault{api.LeaderKilled}) {
			return fmt.Errorf("name a service of project %s with --service, or pass -p '' to let the cluster choose any", a.Project.Name)
		}
		return a.WithClient(cmd, func(_ context.Context, c *api.Client) error { return a.runChaos(cmd, c, opts) })
	})
}

// parseArgs parses the fault names and validates the flags.
func (c *chaosOptions) parseArgs(args []string) error {
	c.faults = nil
	for _, w := range args {
		f := api.Fault(strings.ToLower(w))
		if !slices.Contains(api.Faults, f) {
			return fmt.Errorf("unknown fault %q: expected %s", w, api.JoinOr(api.Faults))
		}
		c.faults = append(c.faults, f)
	}

	if len(args) == 0 {
		c.faults = api.Faults
	}

	if name, number, ok := strings.Cut(c.service, "/"); ok {
		n, err := strconv.Atoi(number)
		if err != nil || n < 1 || name == "" {
			return fmt.Errorf("--service %q: expected SERVICE or SERVICE/NUMBER, such as acts or acts/2", c.service)
		}
		c.service, c.number = name, n
	}

	switch {
	case c.pause < time.Millisecond || c.pause > api.MaxPause*time.Millisecond:
		return fmt.Errorf("--pause %s: must be between 1ms and %s", appspec.FormatDuration(c.pause), appspec.FormatDuration(time.Duration(api.MaxPause)*time.Millisecond))
	case c.within < time.Second || c.within > time.Hour:
		return fmt.Errorf("--within %s: must be between 1s and 1h", appspec.FormatDuration(c.within))
	case c.rate < 0 || c.rate > maxProbeRate:
		return fmt.Errorf("--rate %d: must be between 0 and %d", c.rate, maxProbeRate)
	}

	return nil
}

func (c *chaosOptions) requestFor(f api.Fault) api.ChaosRequest {
	o := api.ChaosRequest{Fault: f}
	if f != api.LeaderKilled {
		o.Service, o.Number = c.service, c.number
	}
	if f == api.ContainerPaused {
		o.PauseMS = c.pause.Milliseconds()
	}
	return o
}

// runChaos injects each fault in turn. It injects none if the dry run of any is rejected.
func (a invocation) runChaos(cmd *cobra.Command, c *api.Client, opts chaosOptions) error {
	var plan []string
	var requests []api.ChaosRequest
	for _, f := range opts.faults {
		o := opts.requestFor(f)
		o.DryRun = true
		ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
		t, err := c.Chaos(ctx, o)
		cancel()
		if err != nil {
			return fmt.Errorf("nothing was done: %w", err)
		}

		plan = append(plan, "  "+describeFault(t, opts.pause))
		o.DryRun = false
		o.Service = t.Service
		o.Number = t.Number
		requests = append(requests, o)
	}

	if err := a.Confirm(cmd, opts.yes, "These faults will be injected:\n"+strings.Join(plan, "\n")+"\nContinue?"); err != nil {
		return err
	}

	var results []chaosResult
	for _, o := range requests {
		done := await.StepNamed(a.Session, fmt.Sprintf("the cluster is recovering from the fault %s", o.Fault))
		result, err := injectFault(cmd.Context(), c, opts, o)
		done()
		if cmd.Context().Err() != nil {
			return errors.New("interrupted: frozen containers resume now, and killed processes restart automatically")
		}
		if err != nil {
			return err
		}
		results = append(results, result)
	}

	if err := a.Print(results, func(w io.Writer) { chaosTable(w, results) }); err != nil {
		return err
	}
	if slices.ContainsFunc(results, func(c chaosResult) bool { return c.Broken != "" }) {
		return errors.New("the cluster did not meet all its guarantees")
	}

	return nil
}

// describeFault describes what a fault is about to do.
func describeFault(t api.ChaosTarget, pause time.Duration) string {
	switch t.Fault {
	case api.LeaderKilled:
		if t.From != "" {
			return fmt.Sprintf("leader: %s is the leader and serves this command, so it transfers leadership to %s, whose daemon is killed",
				t.From, t.Node)
		}
		return fmt.Sprintf("leader: the daemon of the leader %s is killed; its containers keep running", t.Node)
	case api.ContainerCrashed:
		return fmt.Sprintf("crash: container %s/%d on %s is killed", t.Service, t.Number, t.Node)
	}
	return fmt.Sprintf("pause: container %s/%d on %s is frozen for %s", t.Service, t.Number, t.Node, appspec.FormatDuration(pause))
}

// chaosResult is the measured impact of a fault. Times are in seconds since the fault, and are
// omitted for events that did not happen.
type chaosResult struct {
	api.ChaosTarget
	Requests  int            `json:"requests"`
	Failed    int            `json:"failed"`
	Causes    map[string]int `json:"causes,omitempty"` // number of failed requests by cause
	Noticed   float64        `json:"noticed_s,omitempty"`
	NewLeader float64        `json:"new_leader_s,omitempty"`
	Healthy   float64        `json:"healthy_s,omitempty"`
	Broken    string         `json:"broken,omitempty"` // the violated guarantee, if any
}

// injectFault injects one fault under load. It returns when the cluster has recovered or --within
// has elapsed.
func injectFault(ctx context.Context, c *api.Client, opts chaosOptions, o api.ChaosRequest) (result chaosResult, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	dryRun := o
	dryRun.DryRun = true
	if result.ChaosTarget, err = waitForTarget(ctx, c, dryRun, opts.within); err != nil { // wait for recovery from the previous fault
		return result, err
	}

	probes, err := startProber(ctx, c, result.ChaosTarget, opts.rate)
	if err != nil {
		return result, err
	}
	defer func() {
		cancel()
		probes.stop()
	}()

	if err := await.Sleep(ctx, probeMargin); err != nil {
		return result, err
	}

	w, err := newRecoveryWatcher(ctx, c, result.ChaosTarget, probes.isServing)
	if err != nil {
		return result, err
	}

	done := make(chan error, 1)
	go func() {
		_, err := c.Chaos(ctx, o)
		done <- err
	}()

	if err := w.waitForRecovery(ctx, done, opts.within+time.Duration(o.PauseMS)*time.Millisecond); err != nil {
		return result, err
	}
	if err := await.Sleep(ctx, probeMargin); err != nil {
		return result, err
	}

	result.Noticed = w.secondsUntil(w.noticed)
	result.NewLeader = w.secondsUntil(w.elected)
	result.Healthy = w.secondsUntil(w.healthy)
	probes.stop()

	unexpected := probes.summarize(&result, w)
	switch {
	case w.healthy.IsZero():
		result.Broken = fmt.Sprintf("not recovered within %s: see 'orchctl status'",
			appspec.FormatDuration(opts.within))
	case unexpected > 0:
		result.Broken = cli.Plural(unexpected, "request") + " failed outside the faulted node or container"
	}

	return result, nil
}

// waitForTarget repeats the dry run of a fault until the cluster can tolerate it, and returns its
// target.
func waitForTarget(ctx context.Context, c *api.Client, o api.ChaosRequest, within time.Duration) (t api.ChaosTarget, err error) {
	deadline := time.Now().Add(within)
	for {
		if t, err = c.Chaos(ctx, o); err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return t, err
		}
		if perr := await.Sleep(ctx, probeMargin/4); perr != nil {
			return t, perr
		}
	}
}

func chaosTable(w io.Writer, results []chaosResult) {
	seconds := func(s float64) string {
		if s == 0 {
			return "-"
		}
		return fmt.Sprintf("%.2f s", s)
	}

	fmt.Fprintln(w, "FAULT\tTARGET\tREQUESTS\tFAILED\tDETECTED\tNEW LEADER\tRECOVERED\tRESULT")
	for _, c := range results {
		target := c.Node
		if c.Service != "" {
			target = fmt.Sprintf("%s/%d on %s", c.Service, c.Number, c.Node)
		}
		cli.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%s\t%s\t%s\n",
			c.Fault, target, c.Requests, c.Failed, seconds(c.Noticed), seconds(c.NewLeader), seconds(c.Healthy), cmp.Or(c.Broken, "passed"))
	}

	for _, c := range results {
		for _, cause := range slices.Sorted(maps.Keys(c.Causes)) {
			cli.Fprintf(w, "%s: %s failed %s\n", c.Fault, cli.Plural(c.Causes[cause], "request"), describeCause(cause))
		}
	}
}
