package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"orch/agent/api"
)

// devNode is a node of a cluster to try, for scripts.
type devNode struct {
	Node   string `json:"node"`
	URL    string `json:"url"`
	Socket string `json:"socket"`
	PID    int    `json:"pid"`
}

// url is where a node serves.
func (d *devCluster) url(n int) string {
	if d.port == "80" {
		return "http://" + d.ip(n) + "/"
	}
	return "http://" + d.ip(n) + ":" + d.port + "/"
}

// printSummary says what is there and what to try.
func (d *devCluster) printSummary(ctx context.Context, first int, took time.Duration) error {
	var rows []api.Row
	err := d.withNode(ctx, first, func(ctx context.Context, c *api.Client) (err error) {
		rows, err = c.PS(ctx)
		return err
	})
	if err != nil {
		return err
	}
	nodes, urls := make([]devNode, d.nodes), ""
	for i := range nodes {
		socket, err := filepath.Abs(d.socketPath(i + 1))
		if err != nil {
			return err
		}
		nodes[i] = devNode{fmt.Sprintf("n%d", i+1), d.url(i + 1), socket, d.pids[i+1]}
		urls += " " + nodes[i].URL
	}
	if d.output == "json" {
		return d.print(nodes, nil)
	}
	fmt.Fprintf(d.stdout, "Up: the first answers came %.1f s after the start.\n\n", took.Seconds())
	if err := d.print(nil, func(w io.Writer) { psTable(w, rows) }); err != nil {
		return err
	}
	fmt.Fprintf(d.stdout, "\nThe service answers on%s\nIts data are in SQLite, which is for one machine.\n\nTry next:\n", urls)
	url := strings.TrimSuffix(d.url(1), "/")
	if !d.isDefaultCluster(ctx) { // the last node outlives what is tried next
		d.printSuggestion("export ORCH_ADDR="+nodes[d.nodes-1].Socket, "orchctl asks this cluster from then on, and no other")
	}
	d.printSuggestion("curl -i "+url+"/api/v1/categories", "see X-Orch-Container change from one answer to the next")
	d.printSuggestion("for i in $(seq 50); do curl -s -o /dev/null "+url+"/api/v1/categories; done; "+d.ctl+" ps", "50 requests in two minutes make three containers")
	d.printSuggestion("curl -X POST "+url+"/api/v1/_crash; "+d.ctl+" events -f", "crash a container and see it replaced")
	if d.nodes > 1 {
		d.printSuggestion("kill -9 $(cat "+filepath.Join(d.nodeDir(1), "pid")+"); "+d.ctl+" status", "lose a node (the leader, if it is n1); '"+d.upCommand+"' brings it back")
	}
	d.printSuggestion(d.downCommand, "the end of it")
	return nil
}

// printSuggestion prints a command and what it does, below each other where the command is long.
func (d *devCluster) printSuggestion(command, does string) {
	const column = 60
	if len(command) > column {
		command += "\n  " + strings.Repeat(" ", column)
	}
	fmt.Fprintf(d.stdout, "  %-*s %s\n", column, command, does)
}

// isDefaultCluster says whether orchctl finds this cluster by itself.
func (d *devCluster) isDefaultCluster(ctx context.Context) bool {
	if os.Getenv("ORCH_ADDR") != "" || os.Getenv("ORCH_CONTEXT") != "" {
		return false
	}
	c, socket := findLocalNode(ctx)
	if c == nil {
		return false
	}
	c.Close()
	return sameFile(filepath.Dir(filepath.Dir(socket)), d.dir)
}
