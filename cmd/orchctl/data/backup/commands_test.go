package backup_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestBackupStatusFailsWithAnyCurrentError(t *testing.T) {
	for _, c := range []struct{ node, volume, protection, wantErr string }{
		{},
		{node: `,"down":true`},
		{volume: `,"warning":"sparse files"`},
		{node: `,"error":"the repository is missing"`, wantErr: "node n1 cannot use the repository: the repository is missing"},
		{volume: `,"error":"the repository is full"`, wantErr: "volume db: the repository is full"},
		{volume: `,"prune_error":"locked"`, wantErr: "'orchctl volume backup db'): locked"},
		{volume: `,"backup_check":{"warning":"unreachable"}`},
		{volume: `,"backup_check":{"damage":"bad pack"}`, wantErr: "volume db: bad pack"},
		{volume: `,"copy_check":{"damage":"bad file"}`, wantErr: "volume db: bad file"},
		{protection: `"copy":{"failure":"not enough free space"}`, wantErr: "volume db: standby copy: not enough free space"},
		{protection: `"backup":{"overdue":true}`, wantErr: "the backup is overdue"},
		{protection: `"verification":{"failure":"corrupt"}`, wantErr: "verification: corrupt"},
	} {
		t.Run(c.wantErr, func(t *testing.T) {
			t.Chdir(t.TempDir())
			t.Setenv("ORCH_ADDR", "run/orchd.sock")
			clitest.ServeFixedResponses(t, "run/orchd.sock", map[string]string{
				"/v1/backup":  `{"repository":"/r","nodes":[{"node":"n1"` + c.node + `}],"volumes":[{"name":"db","newest":"4f1c09ab"` + c.volume + `}]}`,
				"/v1/volumes": `[{"name":"db.1","recorded":true,"protection":{` + c.protection + `}}]`,
			})
			for _, format := range [][]string{nil, {"-o", "json"}} {
				out, err := clitest.Run(t, append([]string{"backup", "status"}, format...)...)
				if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) || !strings.Contains(out, "4f1c09ab") {
					t.Errorf("%+v %v: error = %v, output:\n%s", c, format, err, out)
				}
			}
		})
	}
}

func TestBackupInitAsksBeforeCreatingForAGivenPassword(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.BackupLevel, Seen: l.View().Applied}); err != nil {
		t.Fatal(err)
	}
	created := make(chan string, 10)
	access := api.BackupAccess{Prepare: func(_ context.Context, r api.BackupInitRequest) (p api.PreparedRepository, err error) {
		p.Repository = fsm.BackupRepository{ID: "r1", Location: "/r", Password: "sealed"}
		if p.Missing = r.NoCreate && r.Repository != "/existing"; !p.Missing {
			created <- r.Repository
		}
		return p, nil
	}}
	socket, err := net.Listen("unix", "backups.sock")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	backend := l.Backend()
	backend.Backups = &access
	go func() {
		done <- server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(clitest.IdentifyAsAdmin)).Run(t.Context(), socket)
	}()
	t.Cleanup(func() { <-done })
	t.Setenv("ORCH_ADDR", "./backups.sock")
	if err := os.WriteFile("password", []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	initAt := func(args ...string) {
		_, _ = clitest.Run(t, append([]string{"backup", "init", "--password-file", "password"}, args...)...) // created has the outcome
	}
	initAt("/script")
	user := clitest.OpenPseudoTerminal(t)
	initAt("/existing")
	initAt("/flag", "--yes")
	if _, err := user.WriteString("n\ny\n"); err != nil {
		t.Fatal(err)
	}
	initAt("/refused")
	initAt("/confirmed")
	var got []string
	for len(created) > 0 {
		got = append(got, <-created)
	}
	if want := []string{"/script", "/existing", "/flag", "/confirmed"}; !slices.Equal(got, want) {
		t.Errorf("repositories = %v, want %v", got, want)
	}
}
