package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/test/operator/report"
)

const (
	goodImage     = "soak:good"
	crashingImage = "soak:crashing"
	writeInterval = 300 * time.Millisecond // for each machine and project
)

var services = []string{"db", "web"}

func portBase(project, service string) int {
	return 8100 + 100*slices.Index(projects, project) + 20*slices.Index(services, service)
}

// spec returns the spec of the step's service. Its limits allow for a busy host.
func (a action) spec(image, version string, migrate bool) string {
	text := fmt.Sprintf(`name: %[1]s
image: %[2]s
command: [/app, %[1]s]
user: "10001:10001"
hosts: [%[3]s.example.com]
port_base: %[4]d
env: {VERSION: "%[5]s", OPERATOR: "%[6]s"}
health: {path: /project, timeout: 5s}
`, a.service, image, a.name(), portBase(a.project, a.service), version, a.url)
	if a.service == "web" && a.project == projects[0] { // without steady, the stand-in proves a version for all
		text += "rollout: {healthy_within: 30s}\n"
	} else {
		text += "rollout: {steady: 2s, healthy_within: 30s}\n"
	}
	if migrate {
		text += "before: [/app, migrate]\n"
	}
	if a.service == "web" {
		return text + "scale: {min: 2, max: 4, requests_per_container: 1000000}\n"
	}
	return text + `jobs: {report: {schedule: "* * * * *", command: [/app, job]}}
volumes: [{name: data, target: /data, backup: {every: 90s, quiesce: ` + a.quiesce(a.project) + "}}]\n"
}

func (o *operator) quiesce(project string) string {
	return []string{"stop", "pause"}[(o.seed+uint64(slices.Index(projects, project)))%2]
}

var client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{}}

func (o *operator) request(m *machines.Machine, method, service, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(o.ctx, method, "http://"+m.IP+path, nil)
	if err != nil {
		return nil, err
	}
	req.Host = service + ".example.com"
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s of %s through %s: %s", method, path, service, m.Instance, resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// writeRow writes the next row to a project's database, directly or through its web service.
func (o *operator) writeRow(m *machines.Machine, project, service string) error {
	number := o.rowNumbers.Add(1)
	body, err := o.request(m, http.MethodPost, project+"-"+service, fmt.Sprint("/rows/", number))
	var ack report.Report
	if err != nil {
		return err
	} else if err := json.Unmarshal(body, &ack); err != nil {
		return err
	}
	if ack.Project != project {
		o.fail(checkNames, "a row for %s-%s was written by %s", project, service, ack.Service)
	}
	o.observe(ack)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rows[project] = append(o.rows[project], row{number, ack.At, ack.Process})
	return nil
}

func (o *operator) readRows(m *machines.Machine, project string) (string, error) {
	file, err := o.request(m, http.MethodGet, project+"-db", "/rows")
	return string(file), err
}

func (o *operator) writeRows(m *machines.Machine, project string) {
	for n := 0; o.ctx.Err() == nil; n++ {
		_ = o.writeRow(m, project, services[n%len(services)]) // a failed write promises nothing
		o.sleep(writeInterval)
	}
}

// ServeHTTP takes the report of a container.
func (o *operator) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var r report.Report
	if err := json.NewDecoder(req.Body).Decode(&r); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if r.InRehearsal() {
		o.fail(checkAddresses, "%s of %s reached the operator from a rehearsal", r.Role, r.Service)
		return
	}
	p := o.observe(r)
	check := checkNames
	if _, err := netip.ParseAddrPort(r.Called); err == nil {
		check = checkAddresses
	}
	switch {
	case r.Responder == r.Project: // its own container may have the address that another project had
		o.count(checkOwnCalls, 1)
	case r.Responder != "":
		o.fail(check, "%s reached project %s at %s", p, r.Responder, r.Called)
	case r.Called != "" && r.Called != "db":
		o.count(check, 1)
	}
	if r.WantsTarget {
		io.WriteString(w, o.chooseTarget(p))
	}
}

func (o *operator) observe(r report.Report) process {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.processes[r.ID]
	p.Process, p.finished = r.Process, p.finished || r.Finished
	if r.At.After(p.seen) {
		p.seen = r.At
	}
	if r.Addresses != nil {
		p.addresses = r.Addresses
	}
	o.processes[r.ID] = p
	return p
}

// chooseTarget returns the caller's own database, or a name or an address of another project.
func (o *operator) chooseTarget(caller process) string {
	targets := []string{"db"}
	for _, p := range o.listProcesses() {
		if p.Project == caller.Project || !p.serves(p.Service) || time.Since(p.seen) > reportDelay {
			continue
		}
		targets = append(targets, p.Service, p.Service+".orch:8000")
		if p.Node == caller.Node {
			targets = append(targets, p.addresses...)
		}
		if i := slices.IndexFunc(o.Machines, func(m *machines.Machine) bool { return m.Instance == p.Node }); i >= 0 {
			parent := strings.TrimSuffix(p.Project, "-pr")
			targets = append(targets, fmt.Sprint(o.Machines[i].IP, ":", portBase(parent, p.Role)+rand.IntN(2)))
		}
	}
	return targets[rand.IntN(len(targets))]
}

// listProcesses returns all processes that have ever reported, in the order of their start.
func (o *operator) listProcesses() []process {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.SortedFunc(maps.Values(o.processes), func(a, b process) int { return a.Started.Compare(b.Started) })
}
