package main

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
)

// Limits of chaos.
const (
	// probeMargin is how long requests go on before a fault, and after all is well again.
	probeMargin = time.Second
	// maxProbeRate a second are light for any cluster, and enough to find a gap of a tenth of one.
	maxProbeRate = 100
)

// chaosOptions is what a person wants of `orchctl chaos`.
type chaosOptions struct {
	faults  []api.Fault
	service string
	number  int
	pause   time.Duration
	within  time.Duration
	rate    int
	yes     bool
}

func (a *app) chaosCommand() *cobra.Command {
	opts := chaosOptions{}
	cmd := &cobra.Command{
		Use: "chaos [" + strings.ReplaceAll(api.Listed(api.Faults), " or ", ", ") + "]", Short: "Break something on purpose, and see what it costs",
		Long: `Break something on purpose, and see what it costs.

  leader  kills the daemon of the node that leads; its containers go on
  crash   kills a container
  pause   freezes a container for --pause

All three one after the other where none is named. It says what it would hit and asks first.
Where the cluster would not bear it, it does nothing and says why. Meanwhile it sends some
requests to the public port of every node. Everything mends itself, also when this command is
cut off. It ends with 0 where all was well again within --within and no request failed but
those that were on what broke, and with 1 where not.`,
		Example:   "  orchctl chaos\n  orchctl chaos leader\n  orchctl chaos crash --service acts/2 --yes",
		ValidArgs: []string{string(api.LeaderKilled), string(api.ContainerCrashed), string(api.ContainerPaused)},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := opts.parseArgs(args); err != nil {
				return err
			}
			c, err := a.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			return a.runChaos(cmd, c, opts)
		},
	}
	f := cmd.Flags()
	f.StringVar(&opts.service, "service", "", "whose container is hit: SERVICE, or SERVICE/NUMBER; else the first that bears it")
	f.DurationVar(&opts.pause, "pause", 5*time.Second, "how long a container is frozen")
	f.DurationVar(&opts.within, "within", time.Minute, "how long it may take until all is well again")
	f.IntVar(&opts.rate, "rate", 20, "requests a second, to all nodes together; 0 sends none")
	f.BoolVar(&opts.yes, "yes", false, "do not ask")
	return cmd
}

// parseArgs reads the words, and says what is wrong.
func (c *chaosOptions) parseArgs(args []string) error {
	c.faults = nil
	for _, w := range args {
		f := api.Fault(strings.ToLower(w))
		if !slices.Contains(api.Faults, f) {
			return fmt.Errorf("%q is no fault: choose %s", w, api.Listed(api.Faults))
		}
		c.faults = append(c.faults, f)
	}
	if len(args) == 0 {
		c.faults = api.Faults
	}
	if name, number, ok := strings.Cut(c.service, "/"); ok {
		n, err := strconv.Atoi(number)
		if err != nil || n < 1 || name == "" {
			return fmt.Errorf("--service %q: write it as acts, or acts/2", c.service)
		}
		c.service, c.number = name, n
	}
	switch {
	case c.pause < time.Millisecond || c.pause > api.MaxPause*time.Millisecond:
		return fmt.Errorf("--pause %s: choose 1ms to %s", c.pause, time.Duration(api.MaxPause)*time.Millisecond)
	case c.within < time.Second || c.within > time.Hour:
		return fmt.Errorf("--within %s: choose 1s to 1h", c.within)
	case c.rate < 0 || c.rate > maxProbeRate:
		return fmt.Errorf("--rate %d: choose 0 to %d", c.rate, maxProbeRate)
	}
	return nil
}

func (c *chaosOptions) requestFor(f api.Fault) api.ChaosOrder {
	o := api.ChaosOrder{Fault: f}
	if f != api.LeaderKilled {
		o.Service, o.Number = c.service, c.number
	}
	if f == api.ContainerPaused {
		o.PauseMS = c.pause.Milliseconds()
	}
	return o
}

// runChaos makes every fault, unless one is refused before the first.
func (a *app) runChaos(cmd *cobra.Command, c *api.Client, opts chaosOptions) error {
	var plan []string
	var requests []api.ChaosOrder
	for _, f := range opts.faults {
		o := opts.requestFor(f)
		o.Try = true
		ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
		t, err := c.Chaos(ctx, o)
		cancel()
		if err != nil {
			return fmt.Errorf("nothing was done: %w", err)
		}
		plan = append(plan, "  "+describeFault(t, opts.pause))
		o.Try, o.Service, o.Number = false, t.Service, t.Number
		requests = append(requests, o)
	}
	if err := a.confirm(cmd, opts.yes, "This is about to happen:\n"+strings.Join(plan, "\n")+"\nGo on?"); err != nil {
		return err
	}
	var results []chaosResult
	for _, o := range requests {
		result, err := injectFault(cmd.Context(), c, opts, o)
		if cmd.Context().Err() != nil {
			return errors.New("stopped: what is frozen goes on now, and what was killed starts again by itself")
		}
		if err != nil {
			return err
		}
		results = append(results, result)
	}
	if err := a.print(results, func(w io.Writer) { chaosTable(w, results) }); err != nil {
		return err
	}
	if slices.ContainsFunc(results, func(c chaosResult) bool { return c.Broken != "" }) {
		return errors.New("not all was as promised")
	}
	return nil
}

// describeFault says what a fault is about to hit.
func describeFault(t api.ChaosTarget, pause time.Duration) string {
	switch t.Fault {
	case api.LeaderKilled:
		if t.From != "" {
			return fmt.Sprintf("leader: %s leads, and is the node that is asked; it hands over to %s, whose daemon is killed", t.From, t.Node)
		}
		return fmt.Sprintf("leader: the daemon of %s is killed, which leads; its containers go on", t.Node)
	case api.ContainerCrashed:
		return fmt.Sprintf("crash: container %s/%d on %s is killed", t.Service, t.Number, t.Node)
	}
	return fmt.Sprintf("pause: container %s/%d on %s is frozen for %s", t.Service, t.Number, t.Node, pause)
}

// chaosResult is what a fault has cost. Seconds count from the fault; they are absent for what did
// not happen.
type chaosResult struct {
	api.ChaosTarget
	Requests  int            `json:"requests"`
	Failed    int            `json:"failed"`
	Causes    map[string]int `json:"causes,omitempty"` // of failures
	Noticed   float64        `json:"noticed_s,omitempty"`
	NewLeader float64        `json:"new_leader_s,omitempty"`
	Healthy   float64        `json:"healthy_s,omitempty"`
	Broken    string         `json:"broken,omitempty"` // which promise was; empty: none
}

// injectFault makes a fault under load, and returns when all is well again, or within is over.
func injectFault(ctx context.Context, c *api.Client, opts chaosOptions, o api.ChaosOrder) (result chaosResult, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first := o
	first.Try = true
	if result.ChaosTarget, err = waitForTarget(ctx, c, first, opts.within); err != nil { // after the fault before
		return result, err
	}
	v, err := startProber(ctx, c, result.ChaosTarget, opts.rate)
	if err != nil {
		return result, err
	}
	defer func() {
		cancel()
		v.stop()
	}()
	if err := sleep(ctx, probeMargin); err != nil {
		return result, err
	}
	w, err := newRecoveryWatcher(ctx, c, result.ChaosTarget, v.isServing)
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
	if err := sleep(ctx, probeMargin); err != nil {
		return result, err
	}
	result.Noticed, result.NewLeader, result.Healthy = w.secondsUntil(w.noticed), w.secondsUntil(w.elected), w.secondsUntil(w.healthy)
	v.stop()
	unexpected := v.summarize(&result, w)
	switch {
	case w.healthy.IsZero():
		result.Broken = fmt.Sprintf("not well again within %s: see 'orchctl status'", opts.within)
	case unexpected > 0:
		result.Broken = fmt.Sprintf("%d requests failed that were not on what broke", unexpected)
	}
	return result, nil
}

// waitForTarget asks what a fault would hit until the cluster has got over the one before.
func waitForTarget(ctx context.Context, c *api.Client, o api.ChaosOrder, within time.Duration) (t api.ChaosTarget, err error) {
	end := time.Now().Add(within)
	for {
		if t, err = c.Chaos(ctx, o); err == nil || ctx.Err() != nil || time.Now().After(end) {
			return t, err
		}
		if perr := sleep(ctx, probeMargin/4); perr != nil {
			return t, perr
		}
	}
}

// sleep waits, unless ctx ends.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

func chaosTable(w io.Writer, results []chaosResult) {
	after := func(s float64) string {
		if s == 0 {
			return "-"
		}
		return fmt.Sprintf("%.2f s", s)
	}
	fmt.Fprintln(w, "FAULT\tHIT\tREQUESTS\tFAILED\tNOTICED\tNEW LEADER\tHEALTHY\tPROMISE")
	for _, c := range results {
		hit := c.Node
		if c.Service != "" {
			hit = fmt.Sprintf("%s/%d on %s", c.Service, c.Number, c.Node)
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%s\t%s\t%s\n", c.Fault, hit, c.Requests, c.Failed, after(c.Noticed), after(c.NewLeader), after(c.Healthy), cmp.Or(c.Broken, "held"))
	}
	for _, c := range results {
		for _, cause := range slices.Sorted(maps.Keys(c.Causes)) {
			fmt.Fprintf(w, "%s: %d failed: %s\n", c.Fault, c.Causes[cause], cause)
		}
	}
}
