//go:build linux

package dev

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// devNode is a node of a development cluster in the JSON output.
type devNode struct {
	Node   string `json:"node"`
	URL    string `json:"url"`
	Socket string `json:"socket"`
	PID    int    `json:"pid"`
}

// url returns a node's public URL.
func (d *devCluster) url(n int) string {
	if d.port == "80" {
		return "http://" + d.ip(n) + "/"
	}
	return "http://" + d.ip(n) + ":" + d.port + "/"
}

// printSummary prints the running containers, the URLs and some commands to try.
func (d *devCluster) printSummary(ctx context.Context, first int, elapsed time.Duration) error {
	var rows []api.Row
	var owners api.Owners
	err := d.withNode(ctx, first, func(ctx context.Context, c *api.Client) (err error) {
		if rows, err = c.PS(ctx); err != nil {
			return err
		}
		owners, err = c.Owners(ctx)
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

	if d.Output == "json" {
		return d.Print(nodes, nil)
	}

	fmt.Fprintf(d.Stdout, "Cluster is up: first responses after %.1f s.\n\n", elapsed.Seconds())
	if err := d.Print(nil, func(w io.Writer) { cli.ContainerTable(w, rows, cli.Narrow) }); err != nil {
		return err
	}

	servesRoot := slices.ContainsFunc(rows, func(r api.Row) bool {
		return r.Service == owners.Root && r.State == api.StateHealthy
	})
	if d.withoutActs && !servesRoot {
		fmt.Fprintf(d.Stdout, "\nThe nodes listen at%s\n", urls)
	} else {
		fmt.Fprintf(d.Stdout, "\nThe service is available at%s\n", urls)
	}
	if !d.withoutActs {
		fmt.Fprintln(d.Stdout, "It stores its data in SQLite, which only works on a single machine.")
	}
	d.printStorage()

	fmt.Fprint(d.Stdout, "\nTry next:\n")
	purpose := "point orchctl at this cluster"
	if d.isDefaultCluster(ctx) {
		purpose = "use orchctl from other directories too"
	}
	d.printSuggestion("export ORCH_ADDR="+nodes[d.nodes-1].Socket, purpose) // the last node survives the suggestions below

	d.printSuggestion(d.ctl+" ui", "watch the cluster in your browser")
	if !d.withoutActs {
		d.suggestRequests()
	}

	if d.nodes > 1 {
		d.printSuggestion("kill -9 $(cat "+filepath.Join(d.nodeDir(1), "pid")+"); "+d.ctl+" status",
			"kill a node (the leader, if it is n1); '"+d.upCommand+"' restarts it")
	}

	d.printSuggestion(d.downCommand, "remove the cluster")
	return nil
}

// printStorage says where the cluster keeps its data, and how that differs from separate machines.
func (d *devCluster) printStorage() {
	fmt.Fprintf(d.Stdout, "\nThe cluster keeps its data in %s.\n", displayPath(d.dir))
	if _, err := os.Stat("Dockerfile"); err == nil && filepath.IsLocal(d.dir) {
		fmt.Fprintf(d.Stdout, "That includes its keys: add %s to .dockerignore, so that no image gets them.\n", d.dir)
	}

	if d.nodes > 1 {
		fmt.Fprint(d.Stdout, "Its nodes share their volumes. On separate machines a volume is on one node: all containers\n"+
			"that mount it run there, and are down if that node is.\n")
	}
}

// suggestRequests prints the commands that show how acts is served.
func (d *devCluster) suggestRequests() {
	url := strings.TrimSuffix(d.url(1), "/")
	d.printSuggestion("curl -i "+url+"/api/v1/categories", "see in X-Orch-Container which container responds")
	d.printSuggestion("for i in $(seq 50); do curl -s -o /dev/null "+url+"/api/v1/categories; done; "+d.ctl+" ps",
		"autoscale to three containers with 50 requests in two minutes")
	d.printSuggestion("curl -s -o /dev/null "+url+"/api/v1/categories; "+d.ctl+" ps -o wide",
		"then see TURN move to the next container with each request")
	d.printSuggestion("curl -X POST "+url+"/api/v1/_crash; "+d.ctl+" events -f", "crash a container and see it replaced")
}

// printSuggestion prints a command and its description, on two lines if the command is long.
func (d *devCluster) printSuggestion(command, description string) {
	const column = 60
	if len(command) > column {
		command += "\n  " + strings.Repeat(" ", column)
	}
	fmt.Fprintf(d.Stdout, "  %-*s %s\n", column, command, description)
}

// isDefaultCluster reports whether orchctl connects to this cluster by default.
func (d *devCluster) isDefaultCluster(ctx context.Context) bool {
	if os.Getenv("ORCH_ADDR") != "" || os.Getenv("ORCH_CONTEXT") != "" {
		return false
	}
	c, socket := cli.FindLocalNode(ctx)
	if c == nil {
		return false
	}
	c.Close()
	return cli.SameFile(filepath.Dir(filepath.Dir(socket)), d.dir)
}

// displayPath makes a relative path recognizable in a sentence: ./run instead of run.
func displayPath(path string) string {
	if filepath.IsLocal(path) && !strings.HasPrefix(path, ".") {
		return "./" + path
	}
	return path
}
