package container

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
)

// showCrashLogs prints the last output of crashed containers. It fails if a node did not respond, or
// if the query names something that has no crash log and does not exist.
func (a invocation) showCrashLogs(ctx context.Context, c *api.Client, q api.LogQuery) error {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()

	crashLogs, err := c.CrashLogs(ctx, q)
	if err != nil {
		return err
	}

	if !slices.ContainsFunc(crashLogs, func(l api.CrashLog) bool { return l.Number != 0 }) { // a deleted service may still have some
		if err := checkContainerExists(ctx, c, q); err != nil {
			return err
		}
	}

	if a.Output == "json" {
		err = a.Print(crashLogs, nil)
	} else {
		printCrashLogs(a.Stdout, q, crashLogs)
	}

	if i := slices.IndexFunc(crashLogs, func(l api.CrashLog) bool { return l.Number == 0 }); i >= 0 {
		return fmt.Errorf("the crash logs are incomplete: node %s did not send its own", crashLogs[i].Node)
	}

	return err
}

func checkContainerExists(ctx context.Context, c *api.Client, q api.LogQuery) error {
	if _, err := c.History(ctx, q.Service); err != nil || q.Number == 0 {
		return err
	}
	rows, err := c.PSAll(ctx)
	if err == nil && !slices.ContainsFunc(rows, func(row api.Row) bool { return row.Service == q.Service && row.Number == q.Number }) {
		err = fmt.Errorf("service %s has no container %d, and no crash log of one: see 'orchctl ps %[1]s'", q.Service, q.Number)
	}
	return err
}

// printCrashLogs prints the last output of each crashed container, followed by its exit reason.
func printCrashLogs(w io.Writer, q api.LogQuery, crashLogs []api.CrashLog) {
	for _, l := range crashLogs {
		for line := range strings.Lines(l.Text) {
			fmt.Fprintf(w, "%s/%d | %s\n", l.Service, l.Number, strings.TrimRight(line, "\r\n"))
		}
		if l.Number == 0 {
			fmt.Fprintf(w, "(node %s: %s)\n", l.Node, l.How)
			continue
		}
		fmt.Fprintf(w, "(%s/%d generation %d exited on %s at %s: %s)\n",
			l.Service, l.Number, l.Generation, l.Node, l.Ended.Local().Format(time.DateTime), l.How)
	}
	if len(crashLogs) == 0 {
		fmt.Fprintf(w, "(no node has a crash log for %s)\n", q.Service)
	}
}
