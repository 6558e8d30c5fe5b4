package control

import (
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
	faults, share := g.IntN(4) > 0, pick(g, 0.15, 0.25, 0.5)
	for _, k := range stepKinds() {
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
