// Command app is the image that the random operator deploys. Its argument selects a role: db, web,
// job or migrate. Every process reports to the operator, which so knows what really runs without
// asking orch. With the argument version or rows, it only prints these.
package main

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"orch/scripts/test/operator/report"
)

const (
	port           = ":8000"
	dataDir        = "/data/"
	rowsFile       = dataDir + "rows"
	reportInterval = 300 * time.Millisecond
	taskDuration   = 3 * time.Second
)

type process struct{ report.Process }

func main() {
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(role string) error {
	if role == "version" {
		_, err := fmt.Println("version", os.Getenv("VERSION"))
		return err
	}
	if role == "rows" {
		rows, err := os.ReadFile(rowsFile)
		if errors.Is(err, os.ErrNotExist) {
			return errors.New(report.NoRowsFile)
		}
		fmt.Println(string(rows))
		return err
	}
	service := os.Getenv("ORCH_SERVICE")
	generation, _ := strconv.ParseUint(os.Getenv("ORCH_GENERATION"), 10, 64)
	p := process{report.Process{ID: rand.Text()[:8], Role: role, Service: service, Project: service[:strings.LastIndex(service, "-")],
		Version: os.Getenv("VERSION"), Node: os.Getenv("ORCH_NODE"), Run: generation >> 16, Started: time.Now()}}
	p.Mark = os.Getenv("MARK")
	if p.InRehearsal() {
		http.DefaultClient.Timeout = time.Second
	}
	if os.Getenv("CRASH") != "" {
		return errors.New("this image always crashes")
	}
	p.send(report.Report{})
	go func() {
		for range time.Tick(reportInterval) {
			p.send(report.Report{})
		}
	}()
	go p.probe()
	http.HandleFunc("/project", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, p.Project) })
	switch role {
	case "db":
		file, err := openDatabase()
		if err != nil {
			return err
		}
		http.HandleFunc("POST /rows/{row}", func(w http.ResponseWriter, r *http.Request) { p.write(w, file, r.PathValue("row")) })
		http.HandleFunc("GET /rows", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, file.Name()) })
	case "web":
		http.Handle("/", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: "db"}) }})
	default:
		<-time.After(taskDuration)
		if _, err := p.send(report.Report{Finished: true}); !p.InRehearsal() {
			return err
		}
		return nil
	}
	return http.ListenAndServe(port, nil)
}

// openDatabase syncs the directory too, or a power cut could take a new file with its acknowledged rows.
func openDatabase() (*os.File, error) {
	if _, err := os.Stat(dataDir + report.SpareFile); err != nil {
		if err := os.WriteFile(dataDir+report.SpareFile, bytes.Repeat([]byte("."), 64), 0o644); err != nil {
			return nil, err
		}
	}
	dir, err := os.Open(dataDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	file, err := os.OpenFile(rowsFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	return file, errors.Join(err, dir.Sync())
}

// write acknowledges a row once it is synced. The brackets keep a torn write from looking like a row.
func (p process) write(w http.ResponseWriter, file *os.File, row string) {
	_, err := file.WriteString("<" + row + ">")
	if err = errors.Join(err, file.Sync()); err != nil {
		http.Error(w, err.Error(), http.StatusInsufficientStorage)
		return
	}
	json.NewEncoder(w).Encode(report.Report{Process: p.Process, At: time.Now()})
}

// send reports that the process is alive, and returns the operator's response.
func (p process) send(r report.Report) (string, error) {
	r.Process, r.At = p.Process, time.Now()
	body, _ := json.Marshal(r)
	return readBody(http.Post(os.Getenv("OPERATOR"), "application/json", bytes.NewReader(body)))
}

// probe calls the addresses that the operator names, and reports which project has responded.
func (p process) probe() {
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	r := report.Report{WantsTarget: true}
	for tick := time.Tick(time.Second); ; <-tick {
		if target, err := p.send(r); err == nil {
			project, _ := readBody(client.Get("http://" + target + "/project"))
			r = report.Report{WantsTarget: true, Called: target, Responder: project, Addresses: projectAddresses()}
		}
	}
}

// projectAddresses returns the container's bridge address, and the service address of its database.
func projectAddresses() (all []string) {
	host, _ := os.Hostname()
	for _, name := range []string{host, "db.orch"} {
		if found, _ := net.LookupHost(name); len(found) > 0 {
			all = append(all, found[0]+port)
		}
	}
	return all
}

func readBody(resp *http.Response, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", errors.New(resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
