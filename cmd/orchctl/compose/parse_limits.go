package compose

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/go-connections/nat"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/agent/lib/textfile"
	"orch/agent/runner/bundles"
	"orch/fsm"
)

// A small file can make the Compose parser work without end. This file adds up that work, in the units of
// specfile.Size, so that a project is refused before the parser gets it.

const (
	// maxFaults ends the search for further faults, each of which takes a pass through the files.
	maxFaults = 100
	// maxDependencyChains limits the paths through depends_on, each of which the parser follows to find a cycle.
	maxDependencyChains = 1_000_000
	// maxPorts limits the ports of all ranges, counted each time that the parser writes them out. It leaves room for
	// the 16,384 of a media server in an inactive profile, also with extends and an override.
	maxPorts = 50_000
	// maxServiceText is so far above the limit of a spec that x-orch would not bring a service below that.
	maxServiceText = 4 * fsm.MaxCommand
	// maxFileObjectBytes limits the files of configs and secrets, counted once for each use.
	maxFileObjectBytes = 4 * bundles.MaxSize
	// maxParsedEntries limits how much is parsed again to find further faults.
	maxParsedEntries = 50_000
)

// Entries that the parser only copies, or validates again, count less than those that it reads.
const (
	copiesPerEntry      = 100
	validationsPerEntry = 10
)

// errReported stands for a fault that is already among the converter's errors.
var errReported = errors.New("the fault was reported")

// workload is what the files of a project amount to.
type workload struct {
	sizes specfile.Sizes
	total specfile.Size
	// merged counts the entries of all documents so far, and ports the ports of all services.
	merged, ports int
	// included has the entries of each project that was included, by includeKey.
	included map[string]int
	// exceeded is set once a limit has been reported.
	exceeded bool
}

// parseRounds returns how often the files may be parsed, each time to find a further fault.
func (w *workload) parseRounds() int {
	const bytesPerEntry = 100
	entries := 1 + w.total.Entries + w.ports + w.total.Bytes/bytesPerEntry
	return min(maxParseRounds, 1+maxParsedEntries/entries)
}

// exceedLimit reports the first limit that the project exceeds. What is read after that would only repeat it.
func (cr *converter) exceedLimit(f specfile.Fault) {
	if !cr.work.exceeded {
		cr.work.exceeded, cr.errs = true, append(cr.errs, f)
	}
}

func (cr *converter) exceedLimitAt(line int, text string) {
	cr.exceedLimit(specfile.Fault{File: cr.file, Line: line, Text: text})
}

// addWork adds to the project's size, and reports whether that is still within its limits.
func (cr *converter) addWork(line int, size specfile.Size) bool {
	cr.work.total = cr.work.total.Plus(size)
	if text := cr.work.total.Fault(); text != "" {
		cr.exceedLimitAt(line, text)
	}
	return !cr.work.exceeded
}

// addEnvFileWork is addWork for an env file that is about to be parsed.
func (cr *converter) addEnvFileWork(f File) bool {
	if text := cr.work.total.AddEnvFile(textfile.DecodeLines(f.Content)); text != "" {
		cr.exceedLimit(specfile.Fault{File: f.Name, Text: text})
	}
	return !cr.work.exceeded
}

// addDocumentWork adds a document that is merged into the project. The parser then validates all of the project again,
// and compares each of its keys with each one that has !reset or !override.
func (cr *converter) addDocumentWork(document *yaml.Node) bool {
	size, tags := cr.work.sizes.Of(document), 0
	walk(document, nil, func(n *yaml.Node, _ []string) {
		if n.Tag == "!reset" || n.Tag == "!override" {
			tags++
		}
	})

	earlier := cr.work.merged
	cr.work.merged += size.Entries
	size.Entries += 1 + earlier/validationsPerEntry + tags*cr.work.merged/copiesPerEntry
	return cr.addWork(document.Line, size)
}

// addServicesWork adds what extends and port ranges add to the services of a document.
func (cr *converter) addServicesWork(document *yaml.Node) {
	for _, key := range []string{"services", "jobs"} {
		names := cr.lines.keysOf(cr.lines.child(document, key))
		if len(names) > specfile.MaxServices {
			cr.exceedLimitAt(cr.lines.child(document, key).Line, specfile.TooManyServices)
		}

		for _, name := range names {
			if cr.work.exceeded {
				return
			}
			cr.addServiceWork(cr.lines.child(cr.lines.child(document, key), name))
		}
	}
}

func (cr *converter) addServiceWork(service *yaml.Node) {
	if service == nil {
		return
	}

	line, seen := service.Line, []*yaml.Node{}
	for service != nil && !slices.Contains(seen, service) { // the parser reports a cycle
		if len(seen) > specfile.MaxDepth {
			cr.exceedLimitAt(line, fmt.Sprintf("extends is nested more than %d deep: extend the base directly",
				specfile.MaxDepth))
			return
		}
		if len(seen) > 0 {
			cr.addWork(line, cr.work.sizes.Of(service))
		}

		// The parser copies all services of the file that has the base.
		extends := cr.lines.child(service, "extends")
		cr.addWork(line, specfile.Size{Entries: cr.lines.baseFileEntries[extends] / copiesPerEntry})
		cr.addPortsWork(cr.lines.child(service, "ports"))
		seen, service = append(seen, service), cr.lines.bases[extends]
	}
}

// addPortsWork adds the ports of ranges, for each of which the parser makes an entry.
func (cr *converter) addPortsWork(ports *yaml.Node) {
	for _, item := range listItems(ports) {
		text, _, _ := strings.Cut(cr.variables.expand(resolveAlias(item).Value), "/")
		first, last, err := nat.ParsePortRange(text[strings.LastIndex(text, ":")+1:])
		if err != nil || cr.work.exceeded { // the parser reports the error
			continue
		}

		cr.work.ports += int(last - first + 1)
		if cr.work.ports > maxPorts {
			cr.exceedLimitAt(item.Line, fmt.Sprintf("ports: the project has more than %d ports, and a service "+
				"can publish at most %d: use smaller ranges", maxPorts, maxMappings))
		}
	}
}

// checkModel checks the limits that concern the merged files, before the parser turns them into a project.
func (cr *converter) checkModel(model map[string]any) error {
	services, _ := model["services"].(map[string]any)
	if len(services) > specfile.MaxServices {
		cr.exceedLimitAt(cr.lines.lineOf("services"), specfile.TooManyServices)
	}

	chains, total := map[string]int{}, 0
	for _, name := range slices.Sorted(maps.Keys(services)) {
		total += countChains(services, name, chains)
		if total > maxDependencyChains {
			cr.exceedLimitAt(cr.lines.lineOf("services", name, "depends_on"),
				fmt.Sprintf("depends_on: the services form more than %d chains of dependencies: "+
					"leave out those that follow from others", maxDependencyChains))
		}
		if cr.work.exceeded {
			return errReported
		}

		service, _ := services[name].(map[string]any)
		cr.checkLabelFiles(name, service)
	}

	if cr.work.exceeded {
		return errReported
	}
	return nil
}

// countChains returns the number of paths that start at a service, or just above the limit. known has earlier results.
func countChains(services map[string]any, name string, known map[string]int) int {
	if count, ok := known[name]; ok {
		return count
	}

	known[name] = 0 // the parser stops at a cycle
	service, _ := services[name].(map[string]any)
	dependencies, _ := service["depends_on"].(map[string]any)

	count := 1
	for _, other := range slices.Sorted(maps.Keys(dependencies)) {
		count = min(count+countChains(services, other, known), maxDependencyChains+1)
	}
	known[name] = count
	return count
}

// checkServiceSize refuses a service that is far too large for a spec, before its texts are searched for secrets and
// addresses.
func (cr *converter) checkServiceSize(s types.ServiceConfig) {
	bytes := 0
	for _, text := range slices.Concat(s.Command, s.Entrypoint) {
		bytes += len(text)
	}
	for _, values := range []map[string]string{s.Environment.ToMapping(), s.Labels} {
		for name, value := range values {
			bytes += len(name) + len(value)
		}
	}

	if bytes > maxServiceText {
		cr.exceedLimitAt(cr.lines.lineOf("services", s.Name), fmt.Sprintf("services.%s: its variables, labels and "+
			"command have %d KiB, and a spec can have at most %d KiB: move them into a mounted file",
			s.Name, bytes>>10, fsm.MaxCommand>>10))
	}
}

// checkFileObjects refuses configs and secrets by their sizes, before any is read. Each use is read by itself.
func (cr *converter) checkFileObjects() {
	var total int64
	check := func(file string, at ...string) {
		info, err := os.Stat(file)
		if err != nil { // the conversion reports that
			return
		}

		total += info.Size()
		if info.Size() > bundles.MaxSize {
			cr.exceedLimitAt(cr.lines.lineOf(at...), dottedPath(at)+": "+describePackError(file, bundles.ErrTooLarge))
		} else if total > maxFileObjectBytes {
			cr.exceedLimitAt(cr.lines.lineOf(at...), fmt.Sprintf("%s: the configs and secrets of all services "+
				"have more than %d MiB: put the large ones into the image", dottedPath(at), maxFileObjectBytes>>20))
		}
	}

	for _, name := range cr.project.ServiceNames() {
		for i, c := range cr.project.Services[name].Configs {
			check(cr.project.Configs[c.Source].File, "services", name, "configs", strconv.Itoa(i))
		}
		for i, c := range cr.project.Services[name].Secrets {
			check(cr.project.Secrets[c.Source].File, "services", name, "secrets", strconv.Itoa(i))
		}
	}
}

// checkLabelFiles applies the limits of env files to label_file, which the parser reads without any.
func (cr *converter) checkLabelFiles(name string, service map[string]any) {
	files, _ := service["label_file"].([]any)
	values := types.Mapping{}
	for i, file := range files {
		path := fmt.Sprint(file)
		if !exists(path) { // the parser reports that
			continue
		}

		content, err := readTextFile(path)
		if err != nil {
			cr.exceedLimitAt(cr.lines.lineOf("services", name, "label_file"), err.Error())
		}
		if !cr.addEnvFileWork(File{path, content}) {
			return
		}
		if needsCopy(File{path, content}) {
			files[i] = cr.decodedCopy(File{path, content})
		}

		// The parser reports all other faults.
		parseEnvFile(File{path, content}, "", values, types.Mapping{}.Resolve, cr.variables.expansion)
		if text := cr.variables.expansion.Fault; text != "" {
			cr.exceedLimit(specfile.Fault{File: path, Text: text})
		}
	}
}
