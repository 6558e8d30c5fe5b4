package server

import (
	"html/template"
	"net/http"

	"orch/agent/api"
	"orch/fsm"
)

// dashboardTemplate is a single self-refreshing page without scripts or external resources.
var dashboardTemplate = template.Must(template.New("dashboard").Parse(`<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta http-equiv="refresh" content="2"><meta name="viewport" content="width=device-width">
<title>orch {{.Node}}</title>
<style>
:root { color-scheme: light dark; font: 15px/1.4 system-ui, sans-serif; }
body { margin: 1.5rem; } table { border-collapse: collapse; margin: .5rem 0 1.5rem; }
th, td { text-align: left; padding: .25rem .8rem .25rem 0; border-bottom: 1px solid #8884; } .bad { color: #c22; font-weight: 600; }
</style></head><body>
<h1>Cluster seen from {{.Node}}</h1>
<p>{{with .Status.Leader}}Leader {{.}}{{else}}<span class="bad">No leader: requests are still served, but nothing is rescheduled or scaled</span>{{end}}, term {{.Status.Term}}, commit index {{.Status.CommitIndex}}, turns {{.Status.TurnMode}}</p>
{{range .Status.Impaired}}<p class="bad">{{.What}}: {{.Reason}}. {{.Meaning}}</p>{{end}}
{{range $sv := .Status.Services}}{{with .Failing}}<p class="bad">{{$sv.Name}} is failing {{template "alert" .}}</p>
{{end}}{{with .Slow}}<p class="bad">{{$sv.Name}} is slow {{template "alert" .}}</p>
{{end}}{{end}}<h2>Containers</h2><table><tr><th>Container<th>Node<th>Port<th>Status<th>Turn<th>Generation<th>Phase<th>Image<th>Reason</tr>
{{range .Rows}}<tr><td>{{.Service}}/{{.Number}}<td>{{.Node}}<td>{{.Port}}<td>{{if .Status}}True{{else}}<span class="bad">False</span>{{end}}<td>{{if .ExactTurn}}{{.Turn}}{{else}}-{{end}}<td>{{.Generation}}<td>{{.Phase}}<td>{{.Image}}<td>{{.Reason}}</tr>{{else}}<tr><td colspan="9">No containers. Deploy a service with "orchctl apply -f FILE"</tr>{{end}}</table>
{{with .Status.Pending}}<h2>Pending actions</h2><table><tr><th>Action<th>Due in<th>Reason</tr>
{{range .}}<tr><td>{{.What}}<td>{{.DueInMS}} ms<td>{{.Reason}}</tr>{{end}}</table>
{{end}}<h2>Services</h2><table><tr><th>Service<th>Desired<th>Healthy<th>Range<th>Turn<th>Requests<th>Hosts<th>Reason</tr>
{{range .Status.Services}}<tr><td>{{.Name}}<td>{{.Desired}}<td>{{.Healthy}}<td>{{.Min}}-{{.Max}}<td>{{.Turn}}<td>{{.RequestsInWindow}}<td>{{if .Private}}-{{else}}{{range .Hosts}}{{.}} {{else}}any host{{end}}{{end}}<td>{{.ScaleReason}}</tr>{{end}}</table>
<h2>Nodes</h2><table><tr><th>Node<th>Address<th>Role<th>Status<th>Applied<th>Version</tr>
{{range .Status.Nodes}}<tr><td>{{.ID}}<td>{{.Addr}}<td>{{.Role}}<td>{{.Status}}<td>{{or .AppliedIndex "-"}}<td>{{.Version}}</tr>{{end}}</table>
</body></html>
{{- define "alert"}}since {{.Since.Format "2006-01-02 15:04 MST"}}: {{.Reason}}; {{.Advice}}{{end}}
`))

// DashboardHandler returns the read-only status page that the metrics listener serves on loopback.
// lister may be nil.
func DashboardHandler(state interface{ View() *fsm.State }, status StatusReporter, lister UnplacedLister) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" {
			http.NotFound(w, r)
			return
		}

		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")

		v, report := state.View(), status.Report()
		var unplaced map[string]fsm.Container
		if lister != nil {
			unplaced = lister.UnplacedRows(v)
		}

		data := struct {
			Node   string
			Status api.Status
			Rows   []api.Row
		}{report.Node, api.DisplayStatus(status.Status(r.Context())),
			api.WithUnscheduled(v, api.RowsAt(v, max(v.Stamp, report.Now)), unplaced)}
		dashboardTemplate.Execute(w, data) // fails only if the client has disconnected
	})
}
