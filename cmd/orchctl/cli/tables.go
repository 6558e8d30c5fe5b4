package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// OneLine returns a text without escape sequences, tabs and newlines, which would break a table.
func OneLine(text string) string { return strings.Join(strings.Fields(fsm.PlainText(text)), " ") }

// Age returns how long ago t was, or "-" if that is unknown.
func Age(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return api.FormatAge(time.Since(t))
}

// writeRow writes the cells of one line of a table.
func writeRow(w io.Writer, cells ...any) {
	texts := make([]string, len(cells))
	for i, cell := range cells {
		texts[i] = OneLine(fmt.Sprint(cell))
	}
	fmt.Fprintln(w, strings.Join(texts, "\t"))
}

// TableWidth selects the usual columns of a table, or those of -o wide.
type TableWidth bool

// The widths of a table.
const (
	Narrow TableWidth = false
	Wide   TableWidth = true
)

// ContainerTable writes the table of 'orchctl ps'.
func ContainerTable(w io.Writer, rows []api.Row, wide TableWidth) {
	header := "CONTAINER\tSTATE\tRESTARTS\tAGE\tNODE\tPORT\t"
	if wide {
		header += "STATUS\tTURN\tGENERATION\tPHASE\tIMAGE\t"
	}
	fmt.Fprintln(w, header+"REASON")

	for _, r := range rows {
		port, restarts := strconv.Itoa(r.Port), strconv.Itoa(r.Restarts)
		if r.Port == 0 { // it has finished, or waits for a dependency
			port = "-"
		}

		cells := []any{fmt.Sprintf("%s/%d", r.Service, r.Number), r.State, restarts, Age(r.Started), cmp.Or(r.Node, "-"), port}
		if wide {
			cells = append(cells, healthCheckCell(r), turnCell(r), r.Generation, r.Phase, r.Image)
		}
		if !r.LastRestart.At.IsZero() && r.State == api.StateHealthy && r.Reason == "" {
			r.Reason = fmt.Sprintf("restarted %s ago: %s", Age(r.LastRestart.At), r.LastRestart.Reason)
		}
		writeRow(w, append(cells, r.Reason)...)
	}

	if len(rows) == 0 {
		fmt.Fprintln(w, "(no containers: run a service with 'orchctl apply -f FILE', or start a stopped one with 'orchctl start SERVICE')")
	}
}

func healthCheckCell(r api.Row) string {
	switch {
	case r.Port == 0 || r.State == api.StateUnknown:
		return "-"
	case r.Degraded:
		return "Degraded"
	case r.Status:
		return "True"
	}
	return "False"
}

// turnCell marks no row of a service with leased turns, because each node is at its own position in its lease.
func turnCell(r api.Row) string {
	if !r.ExactTurn {
		return "-"
	}
	return strconv.Itoa(r.Turn)
}

// ServiceTable writes the table of 'orchctl ls'.
func ServiceTable(w io.Writer, services []api.ServiceStatus, wide bool) {
	header := "SERVICE\tPROJECT\tSTATE\tREADY\tIMAGE\tADDRESS\tAGE\t"
	if wide {
		header += "DESIRED\tHEALTHY\tMIN-MAX\tTURN\tREQUESTS\tHOSTS\tPORTS\tREASON\t"
	}
	fmt.Fprintln(w, header+"CAUSE")

	for _, v := range services {
		if !wide {
			v.Image = withShortDigest(v.Image)
		}

		cells := []any{v.Name, cmp.Or(v.Project, "-"), ServiceState(v, ","), fmt.Sprintf("%d/%d", v.Ready, v.Desired),
			cmp.Or(v.Image, "-"), firstOf(Addresses(v), 2), Age(v.Created)}
		if wide {
			healthy := strconv.Itoa(v.Healthy)
			if u := v.UnpassedCheck; u != nil {
				healthy = fmt.Sprintf("%d (+%d only serving)", v.Healthy-u.Containers, u.Containers)
			}
			if v.Degraded > 0 {
				healthy += fmt.Sprintf(" (+%d degraded)", v.Degraded)
			}
			cells = append(cells, v.Desired, healthy, fmt.Sprintf("%d-%d", v.Min, v.Max), v.Turn, v.RequestsInWindow,
				firstOf(hostsOf(v), len(v.Hosts)+1), firstOf(publishedPorts(v), len(v.Ports)), v.ScaleReason)
		}

		causes := cmp.Or(v.Cause, FailedRollout(v))
		for _, a := range RequestAlerts(v) {
			causes += "; " + a.Reason
		}
		writeRow(w, append(cells, strings.TrimPrefix(causes, "; "))...)
	}
}

// FailedRollout describes the failure of a service's latest rolling update, or returns "".
func FailedRollout(v api.ServiceStatus) string {
	switch r := v.Rollout; {
	case r == nil || r.Outcome != fsm.Failed:
		return ""
	case r.Runs == r.Revision:
		return fmt.Sprintf("the rollout of revision %d failed: %s", r.Revision, r.Reason)
	default:
		return fmt.Sprintf("revision %d failed and was rolled back: %s", r.Revision, r.Reason)
	}
}

// Addresses lists where a service is reached: its routes and published ports, or else its name and port.
func Addresses(v api.ServiceStatus) (list []string) {
	for _, host := range hostsOf(v) {
		for _, route := range v.Routes {
			list = append(list, host+strings.TrimSuffix(route, "/"))
		}
	}
	if list = append(list, publishedPorts(v)...); len(list) == 0 && v.ContainerPort != 0 {
		return []string{fmt.Sprintf("%s:%d", v.Name, v.ContainerPort)}
	}
	return list
}

func hostsOf(v api.ServiceStatus) []string {
	switch {
	case v.Private:
		return nil
	case len(v.Hosts) == 0:
		return []string{"*"}
	}
	return v.Hosts
}

// publishedPorts writes the ports as 'docker ps' does.
func publishedPorts(v api.ServiceStatus) (list []string) {
	for _, p := range v.Ports {
		list = append(list, strings.TrimPrefix(fmt.Sprintf("%s:%d->%d", p.Address, p.Public, p.Container), ":"))
	}
	return list
}

// firstOf joins up to n items without spaces, so that awk finds the columns after them.
func firstOf(list []string, n int) string {
	if len(list) > n {
		list = append(slices.Clip(list[:n]), fmt.Sprintf("+%d", len(list)-n))
	}
	return cmp.Or(strings.Join(list, ","), "-")
}

func withShortDigest(image string) string {
	if name, digest, ok := strings.Cut(image, "sha256:"); ok {
		return name + "sha256:" + digest[:min(12, len(digest))]
	}
	return image
}
