package volume_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestRestoreWaitsForItsService(t *testing.T) {
	for name, c := range map[string]struct {
		settings api.ServiceSettings
		recovers bool
		wantNote bool
	}{
		"recovers": {recovers: true},
		"crashes":  {wantNote: true},
		"stopped":  {settings: api.ServiceSettings{Stopped: true}},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.NewVolumeCluster(t)
			generations := make(chan uint64, 1)
			generations <- 0
			clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
				var body any
				switch path := r.URL.Path; {
				case strings.HasSuffix(path, "/restore"):
					body = api.RestorePlan{Node: "n2", Volumes: []fsm.RestoredVolume{{Key: "data"}}, Pauses: []string{"db"}}
				case strings.HasSuffix(path, "restores"):
					body = []fsm.VolumeRestore{{Phase: fsm.RestoreDone}}
				case path == "/v1/volumes":
					body = []api.VolumeInfo{{Name: "data", Node: "n2", Recorded: true, Epoch: 1, Status: api.VolumeReady}}
				case path == "/v1/overview":
					row := api.Row{Service: "db", Number: 1, Node: "n2", Port: 8000, Phase: fsm.Running, Generation: <-generations + 1}
					if c.recovers && row.Generation >= 3 {
						row.Generation, row.Status = 3, true
					}
					generations <- row.Generation
					elsewhere := api.Row{Service: "db", Number: 2, Node: "n1", Port: 8000, Phase: fsm.Running, Status: true}
					body = api.Overview{Services: map[string]api.ServiceSettings{"db": c.settings}, Containers: []api.Row{row, elsewhere}}
				default:
					return false
				}
				json.NewEncoder(w).Encode(body)
				return true
			})
			const note = "the data were restored, but service db is not healthy"
			if out, err := clitest.Run(t, "volume", "restore", "data", "--yes"); err != nil || strings.Contains(out, note) != c.wantNote {
				t.Errorf("output = %q, %v; want success, with a warning: %t", out, err, c.wantNote)
			}
			if c.recovers && <-generations != 3 {
				t.Error("the command returned before the service was healthy")
			}
		})
	}
}

// The node may have begun to replace the data, and then goes on without orchctl.
func TestRestoreWithoutAResponseSaysThatItMayHaveBegun(t *testing.T) {
	clitest.NewVolumeCluster(t)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		var req api.RestoreRequest
		if !strings.HasSuffix(r.URL.Path, "/restore") {
			return false
		} else if json.NewDecoder(r.Body).Decode(&req); !req.Dry {
			panic(http.ErrAbortHandler)
		}
		json.NewEncoder(w).Encode(api.RestorePlan{Node: "n2", Volumes: []fsm.RestoredVolume{{Key: "data"}}})
		return true
	})
	if _, err := clitest.Run(t, "volume", "restore", "data", "--yes"); err == nil || !strings.Contains(err.Error(), "may have begun") {
		t.Errorf("error = %v, want one that says that the restore may have begun", err)
	}
}

func TestRestoreOfFilesChecksItsFlags(t *testing.T) {
	clitest.NewVolumeCluster(t)
	for flags, want := range map[string]string{
		"--path a":                       "missing [to]",
		"--to out":                       "missing [path]",
		"--path a --to=":                 "must not be empty",
		"--path a --to out --stdout":     "[path stdout]",
		"--path a --to out --as b":       "[as path]",
		"--path a/../../b --to out":      "without '..'",
		"--path a/x --path b/x --to out": "would both be written",
	} {
		clitest.WantRefusal(t, "volume restore store "+flags, want)
	}
}

func TestRestoreThatCompletesWithDamagedFilesFails(t *testing.T) {
	clitest.NewVolumeCluster(t)
	responses := map[string]any{
		"/v1/volumes/data/restore": api.RestorePlan{Node: "n2", Volumes: []fsm.RestoredVolume{{Key: "data"}}},
		"/v1/restores":             []fsm.VolumeRestore{{Phase: fsm.RestoreDone, Damage: "photo is damaged"}},
		"/v1/volumes":              []api.VolumeInfo{{Name: "data", Recorded: true, Epoch: 1, Status: api.VolumeReady}},
	}
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		body, intercepted := responses[r.URL.Path]
		if intercepted {
			json.NewEncoder(w).Encode(body)
		}
		return intercepted
	})
	const want = "the data were restored, but photo is damaged"
	_, err := clitest.Run(t, "volume", "restore", "data", "--yes")
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
