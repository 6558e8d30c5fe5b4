package main

import (
	"crypto/sha1"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
)

// environment holds the variables of a container.
type environment map[string]string

func (e environment) get(key string) string { return e[key] }

func (e environment) serve(t *testing.T) string {
	return startActs(t, []string{"--listen", "127.0.0.1:0"}, e.get)
}

// admin runs 'acts admin', and returns its output or its error.
func (e environment) admin(t *testing.T, arguments string) string {
	var out strings.Builder
	if err := run(t.Context(), strings.Fields("admin "+arguments), e.get, &out, io.Discard); err != nil {
		return "error: " + err.Error()
	}
	return out.String()
}

func (e environment) expectAdmin(t *testing.T, arguments, want string) {
	t.Helper()
	if got := e.admin(t, arguments); !strings.HasPrefix(got, want) {
		t.Errorf("acts admin %s = %q, want %q", arguments, got, want)
	}
}

func mustCreate(t *testing.T, url, body string) {
	t.Helper()
	defer http.DefaultClient.CloseIdleConnections()
	resp, err := http.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusCreated {
		t.Fatalf("POST %s: %s", url, resp.Status)
	}
}

// addActsByAnn creates the user ann, the category green, and the acts 1 to 3.
func addActsByAnn(t *testing.T, usersURL, actsURL string) {
	t.Helper()
	mustCreate(t, usersURL+"/api/v1/users", `{"username":"ann","password":"`+strings.Repeat("a", 40)+`"}`)
	mustCreate(t, actsURL+"/api/v1/categories", `["green"]`)
	for id := 1; id <= 3; id++ {
		mustCreate(t, actsURL+"/api/v1/acts", fmt.Sprintf(`{"actId":%d,"username":"ann",
			"timestamp":"28-02-2019:05-04-03","caption":"","categoryName":"green","imgB64":"aGVsbG8="}`, id))
	}
}

func TestAdminUsesTheContainersEnvironment(t *testing.T) {
	env := environment{"ACTS_DATA": t.TempDir()}
	url := env.serve(t)
	addActsByAnn(t, url, url)

	words := strings.Fields(env.admin(t, "reset-password ann"))
	sent := sha1.Sum([]byte(words[len(words)-1]))
	mustCreate(t, url+"/api/v1/sessions", fmt.Sprintf(`{"username":"ann","password":"%x"}`, sent))

	for _, step := range [][2]string{
		{"remove-act 1", "Deleted the act 1.\n"},
		{"remove-act 1", "error: there is no act with the ID 1"},
		{"remove-act one", `error: ID "one": expected the number`},
		{"remove-acts 2", `error: unknown command "remove-acts"`},
		{"reset-password ann secret", "error: expected one argument, got 2"},
		{"reset-password Ann", `error: there is no user "Ann"`},
		{"remove-user bob", `error: there is no user "bob"`},
		{"remove-user ann --delete-acts", "Deleted the user \"ann\" and 2 acts.\n"},
		{"remove-user ann --delete-acts", `error: this service has no user "ann", and no acts`},
		{"remove-category green", "Deleted the category \"green\" and 0 acts.\n"},
		{"remove-category green", `error: there is no category "green"`},
	} {
		env.expectAdmin(t, step[0], step[1])
	}
}

func TestAdminWithTwoServices(t *testing.T) {
	users := environment{"ACTS_DATA": t.TempDir(), "ACTS_SERVE": "users"}
	usersURL := users.serve(t)
	photos := environment{"ACTS_DATA": t.TempDir(), "ACTS_USERS_URL": usersURL}
	addActsByAnn(t, usersURL, photos.serve(t))

	for _, arguments := range []string{"remove-act 1", "remove-category green", "remove-user ann --delete-acts"} {
		users.expectAdmin(t, arguments, "error: this service has only the users")
	}
	for _, arguments := range []string{"reset-password ann", "remove-user ann"} {
		photos.expectAdmin(t, arguments, "error: this service has no users")
	}

	users.expectAdmin(t, "remove-user ann", `Deleted the user "ann". To delete the user's acts too`)
	photos.expectAdmin(t, "remove-user ann --delete-acts", `Deleted 3 acts by "ann".`)
}

func TestAdminCreatesNoDatabase(t *testing.T) {
	dir := t.TempDir()
	environment{}.expectAdmin(t, "remove-act 1 --data "+dir, fmt.Sprintf("error: --data %q has no database", dir))
	if files, err := os.ReadDir(dir); len(files) > 0 || err != nil {
		t.Errorf("the directory has %v, %v; want nothing", files, err)
	}
}
