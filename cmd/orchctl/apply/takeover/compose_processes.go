package takeover

import (
	"bytes"
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// composeProcess is a Compose command that ends when the containers stop. Whatever has started it then often runs
// 'down', which deletes the way back, or 'up', which starts the old application beside the new one.
type composeProcess struct {
	pid, command string
	unit         string // "" unless it has a systemd service of its own
	project      string // "" unless a flag or a variable names it
	dir          string
}

// safeStopCommands end a unit without its ExecStop, and without the SIGTERM at which Compose stops its containers.
// The drop-in lasts until the next boot. The stop comes first, because disabling a linked unit unloads its settings.
const safeStopCommands = `
  mkdir -p /run/systemd/system/%[1]s.d &&
  printf '%%s\n' '[Service]' ExecStop= ExecStopPost= KillMode=control-group KillSignal=SIGKILL \
    >/run/systemd/system/%[1]s.d/take-over.conf &&
  systemctl daemon-reload && systemctl stop %[1]s && systemctl disable %[1]s`

func (p *Plan) checkCompose(f facts) {
	for _, process := range f.attached {
		if process.unit != "" {
			p.refuse("unit %[1]s runs an attached 'compose %[2]s', so systemd would delete or restart the containers when "+
				"they stop, even if the unit is disabled: stop it with this drop-in, which leaves them running:"+
				safeStopCommands, fsm.CommandArgument(process.unit, "UNIT"), process.command)
			continue
		}

		p.refuse("process %[2]s is an attached 'compose %[3]s', which ends when the containers stop, and whatever has "+
			"started it may then delete or restart them: if 'systemctl status %[2]s' shows no unit of this application, "+
			"end the process, and run 'docker compose up -d'; otherwise stop that unit with this drop-in, "+
			"with its name in place of UNIT:"+
			safeStopCommands, "UNIT.service", process.pid, process.command)
	}

	for _, unit := range f.bootUnits {
		if !slices.ContainsFunc(f.attached, func(process composeProcess) bool { return process.unit == unit }) {
			p.warnOfLoss("unit %s would start old containers at the next boot: run 'systemctl disable %s', without --now",
				unit, fsm.CommandArgument(unit, "UNIT"))
		}
	}
}

func (m *Move) findAttached() []composeProcess {
	return findAttached("/proc", m.facts.composeProject, m.config.Dir, runsCompose)
}

// runsCompose reports whether a unit itself runs Compose. One that runs other programs too, such as sshd or a CI
// runner, must not be stopped.
func runsCompose(unit string) bool {
	const commands = "--property=ExecStart,ExecStop,ExecStopPost" // a script may start what 'compose down' stops

	out, _ := exec.Command("systemctl", "show", commands, "--", unit).Output() // a failure shows nothing
	return bytes.Contains(out, []byte("compose "))
}

// findAttached returns the attached Compose commands of a project.
func findAttached(procDir, project, appDir string, isOwnUnit func(string) bool) (found []composeProcess) {
	dirs, _ := filepath.Glob(filepath.Join(procDir, "[0-9]*")) // the pattern is valid
	for _, dir := range dirs {
		process, ok := readAttached(dir, isOwnUnit)
		if !ok {
			continue
		}

		if process.project == project || (process.project == "" && cli.SameFile(process.dir, appDir)) {
			found = append(found, process)
		}
	}

	return found
}

var (
	// composeProgramRE matches a command line up to the arguments of Compose. 'docker compose' runs that program too.
	composeProgramRE = regexp.MustCompile(
		`^([^\x00]*python[\d.]*\x00(-\w+\x00)*)?([^\x00]*/)?docker-compose[\w-]*\x00`)
	unitRE = regexp.MustCompile(`(?m):/system\.slice/(?:.*/)?([^/\n]+\.service)$`)
)

// readAttached reads the directory of a process, and reports whether that is an attached Compose command.
func readAttached(dir string, isOwnUnit func(string) bool) (composeProcess, bool) {
	read := func(name string) string {
		content, _ := os.ReadFile(filepath.Join(dir, name)) // the process may have ended
		return string(content)
	}

	line := read("cmdline")
	program := composeProgramRE.FindString(line)
	if program == "" {
		return composeProcess{}, false
	}

	env := variablesOf(strings.Split(read("environ"), "\x00"))
	process, detaches := parseCompose(strings.Split(line[len(program):], "\x00"), env)
	process.pid = filepath.Base(dir)
	if match := unitRE.FindStringSubmatch(read("cgroup")); match != nil && isOwnUnit(match[1]) {
		process.unit = match[1]
	}
	if !filepath.IsAbs(process.dir) {
		process.dir = dir + "/cwd/" + process.dir // Join would resolve .. before the link
	}

	keepsUnitActive := process.unit != "" && slices.Contains([]string{"logs", "wait", "attach"}, process.command)
	return process, keepsUnitActive || (process.command == "up" && !detaches)
}

func parseCompose(args []string, env map[string]string) (process composeProcess, detaches bool) {
	flags := pflag.NewFlagSet("compose", pflag.ContinueOnError)
	flags.Usage = func() {}
	flags.ParseErrorsAllowlist.UnknownFlags = true

	flags.StringVarP(&process.project, "project-name", "p", env["COMPOSE_PROJECT_NAME"], "")
	flags.StringVar(&process.dir, "project-directory", "", "")
	files := flags.StringArrayP("file", "f", strings.Split(env["COMPOSE_FILE"], ":"), "")
	flags.BoolVarP(&detaches, "detach", "d", false, "")
	flags.BoolVar(&detaches, "wait", false, "")

	// The flags before the command are parsed apart, because -f has another meaning after it.
	command := slices.IndexFunc(args, func(arg string) bool {
		return slices.Contains([]string{"up", "logs", "wait", "attach", "exec", "run"}, arg)
	})
	if command < 0 || flags.Parse(args[:command]) != nil {
		return composeProcess{}, false
	}

	process.command = args[command]
	process.dir = cmp.Or(process.dir, filepath.Dir((*files)[0]))
	if process.command == "up" && flags.Parse(args[command:]) != nil {
		return composeProcess{}, false
	}

	return process, detaches
}

var (
	runsComposeRE = regexp.MustCompile(`(?m)^\s*Exec(Start|Stop).*compose\b.* (up|start|down|stop)\b`)
	pathRE        = regexp.MustCompile(`/[^\s"';]+`)
)

// findBootUnits returns the enabled services that run Compose, and name one of appDirs or a file in it.
func findBootUnits(unitDir string, appDirs ...string) (units []string) {
	namesApp := func(path string) bool {
		if ext := filepath.Ext(path); ext == ".yml" || ext == ".yaml" {
			path = filepath.Dir(path)
		}
		return slices.ContainsFunc(appDirs, func(dir string) bool { return cli.SameFile(path, dir) })
	}

	links, _ := filepath.Glob(filepath.Join(unitDir, "*.wants", "*.service")) // the pattern is valid
	for _, link := range links {
		content, _ := os.ReadFile(link) // a dangling link starts nothing
		unit := filepath.Base(link)
		_, instance, _ := strings.Cut(strings.TrimSuffix(unit, ".service"), "@")
		text := strings.ReplaceAll(string(content), "%i", instance)

		if runsComposeRE.MatchString(text) && slices.ContainsFunc(pathRE.FindAllString(text, -1), namesApp) {
			units = append(units, unit)
		}
	}

	return units
}
