package selection

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

type invocation struct{ Invocation }

// runInShop runs a handler with the argument web in project shop, and counts the attempts to connect.
func runInShop(t *testing.T, connectErr error, handler func(invocation, []string) error) (connects int, err error) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `[{"name": "shop", "services": [{"name": "shop-web", "name_in_file": "web"}]}]`)
	}))
	defer node.Close()
	session := &cli.Session{Stdout: io.Discard, Stderr: io.Discard, Timeout: time.Minute}
	session.ProjectFlag().Set("shop")
	session.Connect = func(context.Context) (*api.Client, error) {
		if connects++; connectErr != nil {
			return nil, connectErr
		}
		return api.NewClient(node.Listener.Addr().String(), nil), nil
	}
	cmd := Bind(&cobra.Command{}, session, Rule{Args: 1}, handler)
	cmd.SetContext(t.Context())
	err = cmd.RunE(cmd, []string{"web"})
	return connects, err
}

func TestHandlerGetsTheConnectionThatChoseItsProject(t *testing.T) {
	connects, err := runInShop(t, nil, func(a invocation, args []string) error {
		if a.Project.Name != "shop" || args[0] != "shop-web" {
			t.Errorf("project %q, arguments %q; want shop and shop-web", a.Project.Name, args)
		}
		_, err := a.Connect(t.Context())
		return err
	})
	if connects != 1 || err != nil {
		t.Errorf("connected %d times, error %v; want once", connects, err)
	}
}

func TestInvalidArgumentsAreReportedBeforeAFailedConnection(t *testing.T) {
	unreachable, invalid := errors.New("unreachable"), errors.New("invalid")
	for handlerErr, want := range map[error]error{invalid: invalid, nil: unreachable} {
		connects, err := runInShop(t, unreachable, func(a invocation, _ []string) error {
			if _, err := a.Connect(t.Context()); !errors.Is(err, unreachable) {
				t.Errorf("the handler's connection failed with %v, want %v", err, unreachable)
			}
			return handlerErr
		})
		if connects != 1 || !errors.Is(err, want) {
			t.Errorf("connected %d times, error %v; want once and %v", connects, err, want)
		}
	}
}
