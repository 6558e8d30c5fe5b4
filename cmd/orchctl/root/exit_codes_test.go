package root_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
)

// exitCase has the arguments with which a command is tested for one rule: exit code 0 means that
// what the command claims is true now.
type exitCase struct {
	// args are valid. The command must fail if the node answers every request with an error.
	args string
	// local is set if the command fails before it asks a node, because args are invalid.
	local bool
	// unknown name something that the cluster of ServeShop does not have. The command must fail.
	unknown []string
	// repeats is set if the command with args can be repeated, and must then say that nothing changed.
	// The first time follows the command in after.
	repeats bool
	after   string
}

// exitCases has every command. Those of aliasedCommands are listed under their top-level names.
var exitCases = map[string]exitCase{
	"apply":    {args: "-f web.yaml", unknown: []string{"-f none.yaml"}},
	"ls":       {},
	"get":      {unknown: []string{"none", "db none", "db --revision 9"}},
	"scale":    {args: "web 2", unknown: []string{"none 2"}, repeats: true},
	"history":  {args: "db", unknown: []string{"none", "", "-p none"}},
	"describe": {args: "db", unknown: []string{"none"}},
	"rollback": {args: "db", unknown: []string{"none", "db --to 9", "", "-p shop --with-data --to 9"}},
	"restart":  {args: "db", unknown: []string{"none", "none --wait 1m"}},
	"stop":     {args: "web", unknown: []string{"none"}, repeats: true},
	"start":    {args: "web --wait 0", unknown: []string{"none"}, repeats: true, after: "stop web"},
	"delete":   {args: "db", unknown: []string{"none", "web none"}, repeats: true},
	"down":     {args: "-p shop", unknown: []string{"", "-p none"}},
	"ps":       {unknown: []string{"none"}},
	"logs":     {args: "db", unknown: []string{"none", "none --previous", "db --number 9", "db --number 9 --previous"}},
	"exec":     {args: "db -- true"},
	"run":      {args: "db -- true"},
	"cp":       {args: "db:/etc/hosts hosts", unknown: []string{"none:/etc/hosts hosts"}},
	"forward":  {args: "db 0:5432", unknown: []string{"none 0:5432"}},

	"env ls": {unknown: []string{"--service none", "-p none"}},
	"env set": {args: "A=1 --service web --wait 0", unknown: []string{"A=1 --service none", "A=1 -p none"},
		repeats: true},
	"env cp":       {args: "web db --wait 0", unknown: []string{"none db", "web none"}},
	"env rollback": {args: "-p shop --wait 0", unknown: []string{"", "-p none", "-p shop"}},
	"env unset": {args: "A --service web --wait 0", unknown: []string{"A --service web,none"}, repeats: true,
		after: "env set A=1 --service web --wait 0"},

	"project ls":      {},
	"project create":  {args: "staging", repeats: true},
	"project set":     {args: "staging --call-all", unknown: []string{"none --call-all"}, repeats: true, after: "project create staging"},
	"project isolate": {args: "staging", unknown: []string{"none", "none --dry-run"}},
	"project rm":      {args: "staging", unknown: []string{"none"}},
	"calls":           {},

	"preview up": {args: "pr-1 -p shop -f web.yaml", unknown: []string{"pr-1 -p none -f web.yaml"}},
	"preview ls": {},
	"preview rm": {args: "pr-1 -p shop", unknown: []string{"pr-1 -p none"}},

	"setup":            {args: "root@127.0.0.1 --addr ./none.sock", local: true},
	"init":             {},
	"status":           {},
	"ui":               {args: "--port -1", local: true},
	"stats":            {},
	"clients":          {args: "db", unknown: []string{"-p none"}},
	"requests":         {args: "db", unknown: []string{"-p none"}},
	"events":           {},
	"notify add":       {args: "http://127.0.0.1:1/hook"},
	"notify ls":        {},
	"notify rm":        {args: "ops", unknown: []string{"none"}},
	"notify test":      {unknown: []string{"none"}},
	"api public":       {args: "on", unknown: []string{"maybe", "on --host a/b", "off --host a"}, repeats: true},
	"wireguard on":     {},
	"wireguard off":    {repeats: true, after: "wireguard on --timeout 400ms"},
	"wireguard status": {},
	"upgrade":          {args: "--finish"},
	"transfer":         {args: "n2", repeats: true},

	"nodes":   {},
	"join":    {args: "127.0.0.1:1 --token orch1-x"},
	"leave":   {args: "--abandon-data"},
	"drain":   {args: "n2", unknown: []string{"n9"}},
	"undrain": {args: "n2", unknown: []string{"n9"}, repeats: true, after: "drain n2"},
	"label":   {args: "n1 disk=ssd old-", unknown: []string{"n9 disk=ssd"}, repeats: true},
	"remove":  {args: "n3", unknown: []string{"n9"}},

	"node reboot": {args: "--all", unknown: []string{"", "n1 --all", "n1 --cancel"}},

	"job ls":   {unknown: []string{"none"}},
	"job run":  {args: "db/report", unknown: []string{"none/report", "db/none"}},
	"job logs": {args: "db/report", unknown: []string{"none/report", "db/none"}},

	"volume ls":      {},
	"volume move":    {args: "data n2", unknown: []string{"none n2", "data n9"}},
	"volume rm":      {args: "data", unknown: []string{"none"}},
	"volume accept":  {args: "data", unknown: []string{"none"}},
	"volume export":  {args: "data", unknown: []string{"none"}},
	"volume import":  {args: "data"},
	"volume backup":  {args: "data", unknown: []string{"none"}},
	"volume backups": {args: "data"},
	"volume restore": {args: "data", unknown: []string{"none"}},
	"volume verify":  {args: "data", unknown: []string{"none"}},

	"images":          {},
	"images prune":    {},
	"push":            {args: "app:1", local: true},
	"dns login":       {args: "cloudflare --token-file web.yaml --api-url http://127.0.0.1:1"},
	"dns status":      {},
	"dns logout":      {},
	"dns address":     {args: "n1 203.0.113.7", repeats: true, unknown: []string{"none 203.0.113.7"}},
	"registry login":  {args: "registry.invalid -u ci --password-file web.yaml"},
	"registry list":   {},
	"registry logout": {args: "registry.invalid", unknown: []string{"registry.invalid"}},

	"login":         {args: "web.yaml", local: true},
	"context":       {args: "--remove", local: true, unknown: []string{"none", "none --remove"}},
	"grant":         {args: "bob --role read"},
	"revoke":        {args: "bob"},
	"audit":         {},
	"token show":    {args: "-q"},
	"token rotate":  {},
	"trust":         {},
	"ca rotate":     {},
	"gossip rotate": {},
	"cert auto":     {args: "off"},
	"cert list":     {},
	"cert put":      {args: "web.yaml"},
	"cert order":    {args: "shop.invalid"},
	"cert rm":       {args: "shop.invalid", unknown: []string{"shop.invalid"}},

	"backup init":      {args: "/none/backups"},
	"backup now":       {},
	"backup open":      {args: "-p shop"},
	"backup restore":   {args: "/none/backups --password-file password --yes"},
	"backup status":    {},
	"snapshot save":    {args: "new.snap"},
	"snapshot inspect": {args: "web.yaml", local: true},
	"snapshot restore": {args: "shop.snap", unknown: []string{"none.snap"}},
	"recover":          {},

	"postgres start":       {unknown: []string{""}}, // another service is called db
	"postgres update":      {},
	"postgres status":      {},
	"postgres create":      {args: "shop"},
	"postgres ls":          {},
	"postgres url":         {},
	"postgres password":    {args: "shop"},
	"postgres drop":        {args: "shop"},
	"postgres acts-spec":   {},
	"postgres psql":        {},
	"postgres patronictl":  {args: "list"},
	"postgres backup":      {args: "--every 1h"},
	"postgres archive on":  {},
	"postgres archive off": {},
	"postgres restore":     {args: "--database shop"},
	"postgres recover":     {},

	"dev up":   {args: "--dir web.yaml/dev --nodes 0", local: true},
	"dev down": {args: "--dir web.yaml/dev extra", local: true},
	"chaos":    {args: "crash"},
	"schema":   {args: "none", local: true},
	"version":  {},
	"man":      {args: "web.yaml/pages", local: true},
}

// leafCommands returns the commands that do more than print the help of their subcommands.
func leafCommands(parent *cobra.Command) (out []*cobra.Command) {
	for _, cmd := range parent.Commands() {
		if _, listed := exitCases[commandName(cmd)]; listed || cmd.Runnable() && !cmd.HasSubCommands() {
			out = append(out, cmd)
		}
		out = append(out, leafCommands(cmd)...)
	}
	return out
}

func commandName(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.CommandPath(), "orchctl ") }

// forEachCommand calls f in a subtest for each command, and fails if one has no exitCase.
func forEachCommand(t *testing.T, f func(t *testing.T, name string, c exitCase)) {
	for _, cmd := range leafCommands(clitest.Tree(io.Discard, io.Discard)) {
		name := commandName(cmd)
		c, listed := exitCases[name]
		if !listed {
			c, listed = exitCases[aliasedCommands[name]]
		}
		if !listed {
			t.Errorf("command %q has no entry in exitCases", name)
			continue
		}
		t.Run(name, func(t *testing.T) { f(t, name, c) })
	}
}

func TestEveryCommandAcceptsYes(t *testing.T) {
	for _, flag := range []string{"--yes", "-y"} {
		for _, cmd := range leafCommands(clitest.Tree(io.Discard, io.Discard)) {
			if err := cmd.ParseFlags([]string{flag}); err != nil {
				t.Errorf("%s %s: %v", cmd.CommandPath(), flag, err)
			}
		}
	}
}

func TestEveryCommandFailsIfTheNodeDoes(t *testing.T) {
	clitest.ServeShop(t)
	clitest.InterceptRequests(t, clitest.RespondWithTimeout)
	forEachCommand(t, func(t *testing.T, name string, c exitCase) {
		out, err := clitest.Run(t, strings.Fields(name+" --yes "+c.args)...)
		if err == nil || !c.local && !strings.Contains(err.Error(), "the node gave up") {
			t.Errorf("error = %v, want that of the node; output:\n%s", err, out)
		}
	})
}

func TestEveryCommandFailsForUnknownNames(t *testing.T) {
	clitest.ServeShop(t)
	forEachCommand(t, func(t *testing.T, name string, c exitCase) {
		for _, args := range c.unknown {
			if out, err := clitest.Run(t, strings.Fields(name+" --yes "+args)...); err == nil {
				t.Errorf("%s succeeded:\n%s", args, out)
			}
		}
	})
}

func TestRepeatedCommandsSayThatNothingChanged(t *testing.T) {
	forEachCommand(t, func(t *testing.T, name string, c exitCase) {
		if !c.repeats {
			return
		}
		clitest.ServeShop(t)
		if c.after != "" {
			clitest.Run(t, strings.Fields(c.after)...) // it need not finish
		}
		args := strings.Fields(name + " " + c.args)
		if out := clitest.MustRun(t, args...); strings.Contains(out, "nothing changed") {
			t.Errorf("first output = %q, want a change", out)
		}
		if out := clitest.MustRun(t, args...); !strings.HasPrefix(out, "nothing changed: ") || strings.Count(out, "\n") != 1 {
			t.Errorf("second output = %q, want one line that says that nothing changed", out)
		}
		var result map[string]any
		if out := clitest.MustRun(t, append(args, "-o", "json")...); json.Unmarshal([]byte(out), &result) != nil || result["unchanged"] != true || len(result) < 2 {
			t.Errorf("JSON = %s, want the usual keys and unchanged", out)
		}
	})
}

func TestFailedLookUpIsNotNothingToDo(t *testing.T) {
	clitest.ServeShop(t)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.URL.Path == "/v1/node/report" && clitest.RespondWithTimeout(w, r)
	})
	if out := clitest.MustRun(t, "scale", "web", "2"); strings.Contains(out, "nothing changed") {
		t.Errorf("output = %q, want a change", out)
	}
}

func TestResponsesThatAreNoSuccess(t *testing.T) {
	expired, _ := json.Marshal(api.JoinToken{Token: "orch1-old", Uses: 1, Expires: time.Unix(1e9, 0)})
	for _, c := range []struct{ command, path, body, want string }{
		{"token show -q", "/v1/token", string(expired), "it expired"},
		{"logs db", "/v1/logs", "db/1 | a\norchd: log stream of db failed: db/2 on n3: no response\n", "incomplete: db/2 on n3"},
		{"logs db -o json", "/v1/logs", "orchd: log stream of db failed: db/2 on n3: gone\ndb/3 on n3: gone\n", "gone db/3 on n3"},
		{"logs db --previous", "/v1/last-words", `[{"service":"db","node":"n3","how":"unknown"}]`, "incomplete: node n3"},
		{"logs none --previous", "/v1/last-words", `[{"service":"none","node":"n3","how":"unknown"}]`, "no such service"},
		{"events -f", "/v1/events", "", "has ended the stream"},
		{"get", "/v1/status", "{}", "not in a cluster"},
		{"version --addr= --context none", "", "", `context "none" not found`},
	} {
		t.Run(c.command, func(t *testing.T) {
			clitest.ServeShop(t)
			clitest.InterceptRequests(t, clitest.RespondAt(c.path, c.body))
			if c.path == "" {
				t.Setenv("ORCH_ADDR", "")
			}
			clitest.WantRejected(t, c.command, c.want)
		})
	}
}
