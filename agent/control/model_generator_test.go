package control

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// rareOptions keep a service from running, or make a history slow.
var rareOptions = []string{"crash", "unhealthy", "bad-migration", "after-db", "after-setup", "frequent"}

// phasesAfter lists, by verb, the commands that mark the phases of what it starts.
var phasesAfter = map[string]string{
	"apply":          "decide haveimage begintask endtask place observe renew stop setstatus drain endrollout rollback",
	"restart":        "begintask place renew stop",
	"rollback":       "place renew stop",
	"start":          "stopservice decide place",
	"scale":          "decide place drain",
	"stop":           "drain stop",
	"remove":         "drain stop",
	"run-job":        "beginjob claimjob",
	"move":           "movevolume reportmove freezemove stop finishmove",
	"backup":         "beginstandby reportstandby freezestandby confirmstandby finishstandby reportbackup",
	"restore":        "beginrestore reportrestore freezerestore finishrestore",
	"drain":          "place renew movevolume freezemove finishmove",
	"leave":          "place renew movevolume finishmove reportvolumes setnodestatus",
	"reboot":         "advancereboot stop setnodestatus",
	"preview":        "beginpreviewcopy freezestandby place sleeppreview",
	"cut-off":        "setnodestatus relaunch beginrestore finishrestore",
	"kill-daemon":    "setnodestatus forget relaunch beginrestore",
	"wipe":           "setnodestatus relaunch beginrestore",
	"recover":        "setnodestatus reportvolumes movevolume confirmlease",
	"crash":          "observe relaunch",
	"visit":          "place sleeppreview",
	"remove-preview": "drain purgepreview",
	"power-off":      "setnodestatus relaunch beginrestore finishrestore",
	"deploy":         "begincheckpoint beginstandby freezestandby finishstandby putservice begintask endtask",
	"rollback-data": "begindatarollback stopservice advancedatarollback beginstandby freezestandby finishstandby " +
		"reportcheckpoint beginrestore freezerestore finishrestore",

	"lose-dependency": "markunhealthy place",
	"break":           "markunhealthy place restartunhealthy stop",
	"report-failing":  "place renew stop",
}

// historyGenerator uses a different part of the verbs, services and options for each seed. Those that
// remain meet far more often than if all were always possible.
type historyGenerator struct {
	*rand.Rand
	kinds             []stepKind // each as often as its weight
	services, volumes []string
	chances           map[string]float64 // of each option
	noise             float64            // the chance that a wait has delays and losses
	steps             history
}

func generateHistory(seed uint64) history {
	g := &historyGenerator{Rand: rand.New(rand.NewPCG(seed, 0)), chances: map[string]float64{}}
	g.noise = pick(g, 0, 0.5, 1)
	if seed%3 == 2 {
		g.addDeployments()
		return g.steps
	}
	if seed%6 == 4 {
		g.addWaysBack(seed / 6)
		return g.steps
	}
	faults, share := g.IntN(4) > 0, pick(g, 0.15, 0.25, 0.5)
	for _, k := range stepKinds() {
		if k.weight == 0 {
			continue
		}
		if k.verb == "apply" || k.verb == "recover" && faults || (faults || !k.fault) && g.Float64() < share+float64(k.weight)/50 {
			g.kinds = append(g.kinds, slices.Repeat([]stepKind{k}, k.weight)...)
		}
	}
	g.services = []string{pick(g, "db", "db", "db", "web", "etcd", "etcd", "files")}
	for range g.IntN(4) {
		g.services = append(g.services, pick(g, serviceArgument...))
	}
	g.volumes = []string{"db"}
	for _, key := range volumeArgument {
		if slices.Contains(g.services, strings.Split(key, ".")[0]) {
			g.volumes = append(g.volumes, key, key)
		}
	}
	for _, service := range g.services {
		g.addStep(stepKinds()[0], service)
	}
	g.addWait("wait", "1s", "20s", "20s")
	for range 10 + g.IntN(30) {
		k := pick(g, g.kinds...)
		switch g.addStep(k); {
		case g.IntN(6) == 0:
		case phasesAfter[k.verb] != "" && g.IntN(3) > 0:
			g.addWait(pick(g, "until", "hold"), strings.Fields(phasesAfter[k.verb])...)
		default:
			g.addWait("wait", "200ms", "200ms", "500ms", "500ms", "1s", "1s", "2s", "3s", "8s", "8s", "20s", "70s")
		}
	}
	return g.steps
}

// addDeployments makes a history of deployments and their rollbacks. They need too many steps in the right
// order to come about by chance, so it follows that order, and puts other steps into their phases.
func (g *historyGenerator) addDeployments() {
	g.services = pick(g, []string{"db"}, []string{"db", "files"}, []string{"db", "files", "web"},
		[]string{"db", "files", "worker"})
	g.volumes = []string{"db", "files"}
	g.chances = map[string]float64{"no-backup": 0, "frequent": pick(g, 0, 0, 0, 0.25), "migrate": 0.5, "crash": 0.2,
		"bad-migration": 0.1, "quiesce-stop": pick(g, 0, 0, 0.5), "required": 0.8, "impatient": 0.15,
		"interrupted": 0.25, "atomic": 0.25, "with-setup": 0.3, "with-web": 0.3, "one-volume": 0.1,
		"no-checkpoint": 0.05, "all": 0.6, "renamed": 0}
	for _, service := range g.services {
		g.steps = append(g.steps, "apply "+service+pick(g, "", " job", " if-lost", " keep-one"))
	}
	g.addWait("wait", "20s")
	for range 2 + g.IntN(2) {
		for range 1 + g.IntN(4)/3 {
			g.addVerb("deploy")
			if g.IntN(3) == 0 {
				g.addWait(pick(g, "until", "hold"), strings.Fields(phasesAfter["deploy"])...)
				g.addDisturbance()
			}
			g.addWait("wait", "8s", "20s")
			g.addVerb(pick(g, "recover", "deploy-again", "deploy-again", "rollback-project"))
			g.addWait("wait", "1s", "3s")
		}
		if g.IntN(2) == 0 {
			g.addVerb("set-env")
			g.addWait("wait", "200ms", "3s", "20s")
		}
		g.addVerb("rollback-data", pick(g, "newest", "newest", "newest", "oldest"))
		g.addRollbackPhases()
		if g.IntN(2) == 0 {
			g.addVerb("rollback-data", "undo")
			g.addRollbackPhases()
		} else if g.IntN(2) == 0 { // the last phase is short
			g.steps = append(g.steps, "rollback-data undo", "until finishrestore", "until advancedatarollback",
				"rollback-data undo", "wait 20s")
		}
	}
}

// addWaysBack makes a history of releases, with the ordinary actions between them that might close a way back.
// Half of them are taken in turn, so that a few successive histories have them all.
func (g *historyGenerator) addWaysBack(number uint64) {
	g.services = pick(g, []string{"db", "web"}, []string{"db", "files"}, []string{"db", "files", "web"},
		[]string{"db", "worker"})
	g.chances = map[string]float64{}
	for _, option := range deployOptions {
		g.chances[option] = 0
	}
	maps.Copy(g.chances, map[string]float64{"built": pick(g, 0.5, 1), "single": 0.7, "required": 0.5, "all": 0.4,
		"api-key": 0.5, "volumes": 0.3, "one-volume": 0.1, "n1": 0.4, "n2": 0.4, "n3": 0.4})
	g.addAllServices()
	maps.Copy(g.chances, map[string]float64{"migrate": 0.4, "crash": 0.1, "renamed": 0.2, "no-backup": 0.1,
		"with-setup": 0.1, "no-checkpoint": 0.1})
	g.addVerb("set-env", pick(g, g.services...), "one")
	g.addWait("wait", "1s", "20s", "20s")
	for round := range uint64(3) {
		g.addVerb("deploy")
		g.addWait("wait", "3s", "20s", "20s")
		for _, choice := range []uint64{g.Uint64(), 3*number + round} {
			g.addOrdinaryAction(choice)
			g.addWait("wait", "1s", "8s", "20s", "40s")
		}
	}
}

func (g *historyGenerator) addAllServices() {
	for _, service := range g.services {
		g.addVerb("deploy", service)
		g.addWait("wait", "8s", "20s")
	}
}

func (g *historyGenerator) addOrdinaryAction(choice uint64) {
	service := pick(g, g.services...)
	switch choice * 5 % 13 {
	case 0, 1:
		g.addVerb("set-env", service)
		g.addWait("wait", "200ms", "20s")
		g.steps = append(g.steps, pick(g, "rollback-env", "copy-env "+service+" "+pick(g, "db", "web", "worker")))
	case 2, 3:
		g.addVerb("remove", service)
		g.addWait("wait", "200ms", "8s", "8s")
		g.addVerb(pick(g, "deploy", "deploy", "set-env"), service)
	case 4:
		g.addVerb("down")
		g.addWait("wait", "200ms", "8s", "8s")
		g.addAllServices()
	case 5, 6:
		g.addVerb("prune")
		g.addVerb(pick(g, "rollback-project", "rollback-data", "rollback", "restart"))
	case 7, 8:
		others := slices.Clone(nodeNames)
		i := g.IntN(len(others))
		g.steps = append(g.steps, "prune "+strings.Join(slices.Delete(others, i, i+1), " "), "leave "+nodeNames[i])
	case 9:
		g.steps = append(g.steps, "deploy "+service+" atomic with-web with-setup interrupted", "wait 40s")
	case 10:
		g.steps = append(g.steps, "deploy "+service+" atomic with-web crash", "until putservice", "kill-client",
			"wait 40s")
	default:
		g.addVerb(pick(g, "rollback-data", "rollback-data", "rollback-project", "stop", "start", "recover"))
	}
}

// addRollbackPhases disturbs some phases of a rollback with data.
func (g *historyGenerator) addRollbackPhases() {
	for _, commands := range [][]string{{"begindatarollback", "stopservice"},
		{"beginstandby", "freezestandby", "finishstandby"}, {"beginrestore", "freezerestore", "finishrestore"},
		{"stopservice"}} {
		if g.addWait(pick(g, "until", "until", "hold"), commands...); g.IntN(2) == 0 {
			g.addDisturbance()
		}
	}
	g.addWait("wait", "3s", "8s", "8s", "20s", "70s")
	if g.IntN(6) > 0 {
		g.steps = append(g.steps, "recover")
		g.addWait("wait", "8s", "20s")
	}
}

func (g *historyGenerator) addDisturbance() {
	switch g.IntN(8) {
	case 0, 1:
		g.addVerb("elect")
	case 2, 3:
		g.addVerb("rollback-data", pick(g, "undo", "undo", "repeat"))
	case 4:
		g.addVerb(pick(g, "block-repository", "lose-copies"), pick(g, "target", "target", "owner"))
	case 5, 6:
		g.addVerb(pick(g, "kill-daemon", "power-off", "cut-off", "slow-down"))
	default:
		g.addStep(pick(g, stepKinds()...))
	}
}

func (g *historyGenerator) addVerb(verb string, words ...string) {
	kinds := allStepKinds()
	g.addStep(kinds[slices.IndexFunc(kinds, func(k stepKind) bool { return k.verb == verb })], words...)
}

func pick[T any](g *historyGenerator, choices ...T) T { return choices[g.IntN(len(choices))] }

// addStep chooses the arguments that are not given, and the options.
func (g *historyGenerator) addStep(k stepKind, words ...string) {
	for _, choices := range k.arguments[len(words):] {
		switch choices[0] {
		case serviceArgument[0]:
			choices = g.services
		case volumeArgument[0]:
			choices = g.volumes
		}
		words = append(words, pick(g, choices...))
	}
	for _, option := range k.options {
		if _, drawn := g.chances[option]; !drawn && slices.Contains(rareOptions, option) {
			g.chances[option] = pick(g, 0, 0, 0, 0.25)
		} else if !drawn {
			g.chances[option] = pick(g, 0, 0, 0.5, 0.5, 1)
		}
		if g.Float64() < g.chances[option] {
			words = append(words, option)
		}
	}
	g.steps = append(g.steps, strings.Join(append([]string{k.verb}, words...), " "))
}

func (g *historyGenerator) addWait(verb string, choices ...string) {
	line := verb + " " + pick(g, choices...)
	if g.Float64() < g.noise {
		line += " " + strconv.Itoa(1+g.IntN(999))
	}
	g.steps = append(g.steps, line)
}
