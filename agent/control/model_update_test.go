package control

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The promises of the safe defaults are about versions that start, but do not quite work. Such a version has a trait
// in the name of its image, which the leader never reads.

// The traits. Each is also an option of 'apply'.
const (
	failsAllRequests  = "fails-all"
	failsSomeRequests = "fails-some" // a third
	warmsUp           = "warms-up"   // each container responds with 503 for warmUpTime
	opensPortLate     = "late-port"  // undeclaredPort, after latePortTime
	lacksPort         = "no-port"
	failsOwnCheck     = "broken-check" // it works, but its optional health command does not
)

var traits = []string{failsAllRequests, failsSomeRequests, warmsUp, opensPortLate, lacksPort, failsOwnCheck}

// updateWords are valid in steps, like workerWords.
var updateWords = append([]string{"optional-check", "no-restart", "two-retries", "with-cron",
	"allow", "deny", "password", "private"}, traits...)

func hasTrait(image, trait string) bool { return strings.Contains(image, "+"+trait) }

// updateHistory is what the checks of these promises remember.
type updateHistory struct {
	requests   requestHistory
	ports      portHistory
	migrations map[sharedCode]string // the service whose before command it waits for
	restarts   restartHistory
}

func newUpdateHistory() updateHistory {
	return updateHistory{requests: newRequestHistory(), ports: newPortHistory(), migrations: map[sharedCode]string{},
		restarts: newRestartHistory()}
}

func updateStepKinds() []stepKind {
	service := [][]string{serviceArgument}
	return []stepKind{
		{verb: "send-requests", arguments: service, run: onService((*clusterModel).sendRequests)},
		{verb: "fail-requests", arguments: service, run: onService((*clusterModel).failRequests)},
		{verb: "call", arguments: [][]string{serviceArgument, nodeArgument}, run: onService((*clusterModel).callPort)},
	}
}

// setUpdateOption is setOption for updateWords.
func (m *clusterModel) setUpdateOption(s *appspec.Spec, option string) {
	if slices.Contains(traits, option) {
		s.Image += "+" + option
	}

	switch option {
	case warmsUp:
		s.Health.StartTimeout = appspec.Duration(2 * warmUpTime * time.Millisecond)
	case lacksPort: // the default would make these histories ten minutes longer
		s.Rollout.HealthyWithin = appspec.Duration(35 * time.Second)
	case failsOwnCheck, "optional-check": // ignore_after is longer than the start timeout
		s.Health.IgnoreAfter = appspec.Duration(30 * time.Second)
		s.Rollout.HealthyWithin = appspec.Duration(70 * time.Second)
	case "no-restart":
		s.Restart = appspec.RestartNo
	case "two-retries":
		s.Restart = appspec.RestartOnFailure + ":2"
	case "allow":
		s.Allow = []string{fmt.Sprint("192.0.2.", m.serial%256)}
	case "deny":
		s.Deny.Agents = []string{m.unique("bot")}
	case "password":
		s.BasicAuth = map[string]string{m.unique("user"): "sealed:00"}
	case "private":
		s.Private = true
		s.Hosts = nil
	}
}

// checkUpdatePlan checks a command when it is planned, because the containers may change while it is delayed.
func (m *clusterModel) checkUpdatePlan(c fsm.Command) {
	m.checkFailingVersionIsHeld(c)
	m.checkPortIsAwaited(c)
	m.checkRestartIsAllowed(c)
}

// followUpdates runs after each command that was accepted.
func (m *clusterModel) followUpdates(source string, c fsm.Command, before *fsm.State) {
	m.followRequests(c)
	m.followCalls(c)
	m.followMigrations(c, before)
	m.followRestarts(source, c, before)
	m.checkUnpassedIsShown(c)
	m.checkProtections(c, before)
}

// mayFailByDefault reports whether one of the safe defaults may fail the rollout of a version that starts.
func (m *clusterModel) mayFailByDefault(sv fsm.Service, reason string) bool {
	return m.hasFailedRequests(sv) || m.hasLackedPort(sv, reason) || m.hasLostMigration(sv) || m.mustPassOwnCheck(sv)
}

const promiseProtections = "a rollback removes no protection"

// protectionsOf returns the access rules that a spec sets, by key.
func protectionsOf(s appspec.Spec) map[string]string {
	rules := map[string]string{}
	if len(s.Allow) > 0 {
		rules["allow"] = fmt.Sprint(s.Allow)
	}
	if len(s.Deny.Agents) > 0 {
		rules["deny"] = fmt.Sprint(s.Deny.Agents)
	}
	if len(s.BasicAuth) > 0 {
		rules["basic_auth"] = fmt.Sprint(s.BasicAuth)
	}
	return rules
}

// checkProtections checks each revision that no apply has added. A private service needs no other rule.
func (m *clusterModel) checkProtections(c fsm.Command, before *fsm.State) {
	if c.Kind() == fsm.KindPutService || m.s.Changed == before.Changed {
		return
	}

	for i := range m.s.Services {
		is := &m.s.Services[i]
		if is.Index != m.s.Applied {
			continue
		}

		was, _ := before.Service(is.Name)
		if is.Newest().Number > was.Newest().Number {
			m.checkProtectionsOf(c, was, is.Newest())
		}
	}
}

func (m *clusterModel) checkProtectionsOf(c fsm.Command, was fsm.Service, added fsm.Revision) {
	var target appspec.Spec
	for _, r := range was.Revisions {
		if r.Number == added.From {
			target = r.Spec
		}
	}

	m.stats.checks[promiseProtections]++
	if (was.Spec.Private || target.Private) && !added.Spec.Private {
		m.fail(promiseProtections, "%s makes %s public", commandName(c), was.Name)
	}
	if added.Spec.Private {
		return
	}

	current, returning, got := protectionsOf(was.Spec), protectionsOf(target), protectionsOf(added.Spec)
	for _, key := range []string{"allow", "deny", "basic_auth"} {
		if want := cmp.Or(current[key], returning[key]); got[key] != want {
			m.fail(promiseProtections, "after %s, %s of %s is %q, want %q", commandName(c), key, was.Name, got[key], want)
		}
		if added.From != 0 && current[key] != "" && current[key] != returning[key] {
			m.stats.paths["protection kept by "+commandName(c)]++
		}
	}
}

// updateTheme is a first deployment, and the rounds that may follow it in any order. Commas separate the steps.
type updateTheme struct {
	services string
	setup    string
	rounds   []string
}

var updateThemes = []updateTheme{
	{"web", "apply web, wait 20s, send-requests web", []string{
		"apply web fails-all, wait 8s, wait 70s",
		"apply web fails-some, wait 20s, apply web fails-some, wait 20s",
		"fail-requests web, apply web, wait 20s, restore-dependencies",
		"apply web single warms-up, wait 8s, wait 90s",
	}},
	{"web", "apply web, wait 20s", []string{
		"call web leader, apply web no-port, wait 8s, wait 31s",
		"call web n2, apply web late-port, wait 20s, wait 50s",
		"apply web no-port, wait 20s, rollback web previous, wait 20s",
	}},
	{"web cron", "apply web, apply cron single job, wait 20s", []string{
		"deploy web migrate with-cron, until begintask, wait 20s",
		"deploy web bad-migration with-cron, until begintask, wait 20s",
		"deploy web migrate with-cron atomic, hold endtask, wait 40s",
		"stop web, deploy web migrate with-cron, wait 8s, start web, wait 20s",
	}},
	{"web cron", "apply web two-retries, apply cron no-restart, wait 20s", []string{
		"crash cron n1, wait 20s, start cron, wait 8s",
		"crash web n1, wait 8s, crash web n1, wait 8s, crash web n1, wait 8s, apply web two-retries, wait 20s",
		"break web first, hang cron n2, wait 70s, restart web, restart cron, wait 40s",
		"apply cron crash no-restart, wait 20s, apply web crash two-retries, wait 20s",
		"reboot n1, wait 40s",
	}},
	{"web db", "apply web allow, apply db, wait 20s", []string{
		"apply web password, wait 20s, rollback web, wait 20s",
		"apply web deny crash, wait 8s, wait 31s",
		"deploy web allow, wait 20s, rollback-project, wait 20s",
		"deploy web password deny, wait 20s, rollback-data newest, wait 40s",
		"apply web private, wait 20s, rollback web, wait 8s, apply web, wait 20s",
	}},
	{"cron", "apply cron single broken-check, wait 60s", []string{
		"apply cron broken-check, wait 40s, wait 70s",
		"apply cron single optional-check, wait 20s, apply cron single broken-check, wait 90s",
		"crash cron n1, wait 40s, wait 340s",
	}},
}

// generateUpdateHistory takes the themes in turn, and puts other steps between those of their rounds.
func generateUpdateHistory(seed uint64) history {
	g := &historyGenerator{Rand: rand.New(rand.NewPCG(seed, 3))}
	theme := updateThemes[seed/4%uint64(len(updateThemes))]
	g.noise = pick(g, 0, 0.5, 1)
	g.services = strings.Fields(theme.services)
	g.chances = map[string]float64{"all": 0.5, "previous": 0.5}
	g.steps = strings.Split(theme.setup, ", ")

	disturbance := pick(g, 0.1, 0.3, 0.6)
	for _, i := range g.Perm(len(theme.rounds)) {
		for step := range strings.SplitSeq(theme.rounds[i], ", ") {
			verb, argument, _ := strings.Cut(step, " ")
			if !slices.Contains([]string{"wait", "until", "hold"}, verb) {
				g.steps = append(g.steps, step)
				continue
			}

			g.addWait(verb, argument)
			if g.Float64() < disturbance {
				g.addVerb(pick(g, "elect", "elect", "elect", "rollback", "restart", "set-env", "scale", "stop", "start",
					"remove", "drain", "undrain", "kill-daemon", "power-off", "cut-off", "slow-down", "crash"))
				g.addWait("wait", "200ms", "2s", "8s")
			}
		}
		g.steps = append(g.steps, "recover")
	}
	return g.steps
}
