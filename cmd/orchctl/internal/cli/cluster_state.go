package cli

import (
	"cmp"
	"fmt"
	"io"
	"strconv"

	"orch/agent/api"
)

// ContainerTable writes the table of 'orchctl ps'.
func ContainerTable(w io.Writer, rows []api.Row) {
	fmt.Fprintln(w, "CONTAINER\tNODE\tPORT\tSTATUS\tTURN\tGENERATION\tPHASE\tIMAGE\tREASON")
	for _, r := range rows {
		status := "False"
		switch {
		case r.Degraded:
			status = "Degraded"
		case r.Status:
			status = "True"
		}
		port := strconv.Itoa(r.Port)
		if r.Port == 0 { // it has finished, or waits for a dependency
			port, status = "-", "-"
		}
		fmt.Fprintf(w, "%s/%d\t%s\t%s\t%s\t%d\t%d\t%s\t%s\t%s\n",
			r.Service, r.Number, cmp.Or(r.Node, "-"), port, status, r.Turn, r.Generation, r.Phase, r.Image, r.Reason)
	}
	if len(rows) == 0 {
		fmt.Fprintln(w, "(no containers: run a service with 'orchctl apply -f FILE', or start a stopped one with 'orchctl start SERVICE')")
	}
}

// StatusProblems returns one line for each problem in s.
func StatusProblems(s api.Status) (out []string) {
	if s.ClusterID == "" {
		return []string{"this node is not in a cluster"}
	}
	for _, i := range s.Impaired {
		switch i.What {
		case "restarted", "slow disk": // these are already resolved, or do not affect service
		case api.ServiceDownImpairment: // the next loop reports it
		default:
			out = append(out, DisplayName(i.What)+": "+i.Reason)
		}
	}
	for _, v := range s.Services {
		if v.Healthy < v.Desired {
			out = append(out, fmt.Sprintf("service %s: %d of %d containers are healthy", v.Name, v.Healthy, v.Desired))
		}
	}
	return out
}

// ServiceNames lists the services in s.
func ServiceNames(s api.Status) (out []string) {
	for _, v := range s.Services {
		out = append(out, v.Name)
	}
	return out
}

// DescribeResponses summarizes the responses of one version during a rollout.
func DescribeResponses(v api.VersionResponses) string {
	share := 100 * float64(v.Failures) / float64(max(1, v.Requests))
	return fmt.Sprintf("%d of %d failed (%.1f%%), mean latency %.1f ms", v.Failures, v.Requests, share, v.LatencyMS)
}
