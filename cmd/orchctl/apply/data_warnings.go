package apply

import (
	"fmt"
	"slices"
	"strings"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// Warnings of lost data are held back until the plan is complete, so that they are the last thing that the user reads
// before the question.

// warnOfData adds a warning to the end of the plan.
func (a *applier) warnOfData(format string, args ...any) {
	cli.PrintLine(&a.dataWarnings, "warning: "+format, args...)
}

// printDataWarnings prints the warnings that have been held back.
func (a *applier) printDataWarnings() {
	if a.dataWarnings.Len() == 0 {
		return
	}

	w := a.Stdout
	if a.Output == "json" {
		w = a.Stderr
	}

	fmt.Fprint(w, "\n", a.dataWarnings.String())
	a.dataWarnings.Reset()
}

// addLostWrites gives a plan the mounts of its service that keep no writes.
func (r *Result) addLostWrites(file specFile, spec appspec.Spec) {
	r.lostWrites = slices.DeleteFunc(slices.Clone(file.binds.LostWrites), func(l compose.LostWrite) bool {
		return l.Service != spec.NameInFile()
	})

	for _, v := range file.anonymous {
		if v.Service == spec.NameInFile() && !mountsAt(spec, v.Volume.Target) {
			l := compose.LostWrite{Service: v.Service, Target: v.Volume.Target, Text: compose.AnonymousLost}
			r.lostWrites = append(r.lostWrites, l)
		}
	}
}

// warnOfLostWrites gives the mounts that have the same cause one warning.
func (a *applier) warnOfLostWrites(plans []Result) {
	var texts []string
	mounts := map[string][]string{}
	for _, p := range plans {
		for _, l := range p.lostWrites {
			if !a.showsLostWrite(p, l) {
				continue
			}

			if mounts[l.Text] == nil {
				texts = append(texts, l.Text)
			}
			mounts[l.Text] = append(mounts[l.Text], l.Mount())
		}
	}

	for _, text := range texts {
		a.warnOfData("%s: %s", strings.Join(mounts[text], ", "), text)
	}
}

// showsLostWrite reports whether a plan warns of a mount. Each plan that starts a container does, but an unlikely loss
// is not repeated.
func (a *applier) showsLostWrite(p Result, l compose.LostWrite) bool {
	if l.Source == "" { // an anonymous volume is meant for data, and a move loses them too
		return true
	}

	if !p.startsContainer() && !a.showsAll() {
		a.notes.keep(l.String())
		return false
	}

	return !l.Unlikely || a.notes.add(l.String()) || p.Base == 0
}

// dataRisks returns the warnings about the volumes of a plan, and those of its image.
func (r Result) dataRisks() (risks []string) {
	for _, v := range r.Volumes {
		if v.Warning {
			risks = append(risks, fmt.Sprintf("%s in %s is volume %s; %s", v.Target, r.Service, v.Name, v.Note))
		}
	}

	for _, note := range r.dataNotes {
		risks = append(risks, fmt.Sprintf("service %s: %s", r.Service, note))
	}

	return risks
}
