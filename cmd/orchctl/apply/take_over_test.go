package apply

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/takeover"
	"orch/fsm"
	"orch/fsm/appspec"
)

func applierWithResponse(t *testing.T, response any) *applier {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(response)
	}))
	t.Cleanup(server.Close)
	return newTestApplier(t, server)
}

func TestYesDoesNotStartOnUnfinishedTakeOver(t *testing.T) {
	plans := []Result{{Plan: api.Plan{Volumes: []api.PlanVolume{{Name: "db", HasData: true}}}}}
	for mounted, want := range map[bool]string{false: "volume rm db", true: "<nil>"} {
		a := applierWithResponse(t, []api.VolumeInfo{{Name: "db", TakeOver: fsm.TakeOver{Project: "shop", Mounted: mounted}}})
		a.yes = true
		if err := a.checkUnfinishedTakeOver(plans); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("mounted = %t: error = %v, want %q", mounted, err, want)
		}
	}
}

func TestTakeOverQuotesConnectionFlags(t *testing.T) {
	root, cmd := &cobra.Command{}, &cobra.Command{}
	root.AddCommand(cmd)
	root.PersistentFlags().String("addr", "/it's here/sock", "")
	root.PersistentFlags().String("context", "", "")
	if got, want := strings.Join(connectionFlagsOf(cmd), " "), `--addr '/it'\''s here/sock'`; got != want {
		t.Errorf("flags = %s, want %s", got, want)
	}
}

// killedTakeOver has the files of a server on which a take-over has stopped the only container.
var killedTakeOver = map[string]string{
	"orch-take-over/shop.json": `{"c1": {"running": true, "restart": "always"}}`,
	"containers/c1":            "",
	"docker": `#!/bin/sh
case $1 in
ps) echo c1 ;;
info) printf '{"DockerRootDir": "%s"}' "$XDG_STATE_HOME" ;;
container) echo '[{"ID": "c1", "Name": "web", "Config": {"Labels":
	{"com.docker.compose.project": "shop", "com.docker.compose.oneoff": "False"}}}]' ;;
esac`,
}

func TestRefusalAfterKilledTakeOverHasWayBack(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("XDG_STATE_HOME", dir)
	t.Setenv("PATH", dir)
	for name, content := range killedTakeOver {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o700))
		if err != nil {
			t.Fatal(err)
		}
	}
	a := applierWithResponse(t, struct{}{})
	a.deploying = true // as in checkBeforeStop
	move, err := takeover.Find(a.ctx, takeover.Config{Session: a.Session, Client: a.client, Project: "shop", Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	for stopping, want := range map[bool]string{false: "--restart=always web &&\n    docker start web", true: "no room"} {
		target := takeOverTarget{projectTarget: projectTarget{a}, move: move, stopping: stopping}
		err := target.explainEarlierStop(errors.New("no room"), []appspec.Spec{{Project: "shop"}})
		if !strings.HasSuffix(err.Error(), want) {
			t.Errorf("stopping = %t: error = %v, want it to end with %q", stopping, err, want)
		}
	}
}
