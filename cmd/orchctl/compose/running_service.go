package compose

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// What is sealed in a service, and which port it is assumed to have, also depends on the other
// services and on .env. Another result replaces its containers, so a running service keeps the earlier
// one where that still fits.

var generatedReferenceRE = lazyregexp.New(`\$\{secret:` + generatedSecretPrefix + `\d+\}`)

// runningSpans returns the parts of a command that are sealed in the running one. ok is false if the
// two differ in the other parts.
func runningSpans(command, running []string) (spans [][]span, ok bool) {
	if len(command) != len(running) {
		return nil, false
	}

	spans = make([][]span, len(command))
	for i, arg := range command {
		if arg == running[i] {
			continue
		}

		parts := generatedReferenceRE.Split(running[i], -1)
		for j, part := range parts {
			parts[j] = regexp.QuoteMeta(part)
		}

		re, err := regexp.Compile(`(?s)^` + strings.Join(parts, `(.+?)`) + `$`)
		if err != nil || !re.MatchString(arg) {
			return nil, false
		}

		for m := range slices.Chunk(re.FindStringSubmatchIndex(arg)[2:], 2) {
			spans[i] = append(spans[i], span{m[0], m[1]})
		}
	}

	return spans, true
}

// keepRunningSpans changes the secrets that were found in a command to those of the running one, if
// that has the same text around them. It reports whether this leaves a secret unsealed.
func keepRunningSpans(found [][]span, command, running []string) (exposed bool) {
	kept, ok := runningSpans(command, running)
	if !ok {
		return false
	}
	for i, arg := range command {
		// Where the text between two secrets also occurs inside one, only the spans that were found are right.
		if slices.Equal(textBetween(arg, found[i]), textBetween(arg, kept[i])) {
			continue
		}
		for _, f := range found[i] {
			exposed = exposed || !slices.ContainsFunc(kept[i], func(k span) bool { return k.start <= f.start && f.end <= k.end })
		}
		found[i] = kept[i]
	}
	return exposed
}

func textBetween(text string, spans []span) (parts []string) {
	done := 0
	for _, s := range mergeSpans(spans) {
		parts, done = append(parts, text[done:s.start]), s.end
	}
	return append(parts, text[done:])
}

// keepRunningPort changes n.incoming to addresses that lead to the port, protocol and health check of
// the running service, if another service has only begun or ceased to refer to it.
func (n *serviceNetwork) keepRunningPort() {
	if n.running.Name == "" {
		return
	}

	candidates := [][]address{n.incoming, nil}
	hasPort := slices.ContainsFunc(n.incoming, func(a address) bool { return a.port != 0 })
	if !hasPort && n.main == nil && n.listensAsBefore() {
		port := n.running.ContainerPort
		candidates = append(candidates, []address{{port: port}}, []address{{scheme: "http", port: port}})
	}

	for _, incoming := range candidates {
		guess := *n
		guess.incoming = incoming
		guess.chooseProtocol()
		if guess.isGuessOfRunning() {
			n.incoming = incoming
			return
		}
		if len(incoming) > 0 && guess.protocol == appspec.TCP && n.running.Protocol != appspec.TCP && hasPort {
			return // the HTTP proxy would break the new client
		}
	}
}

// isGuessOfRunning reports whether the running service has the port, protocol and check of n.
func (n *serviceNetwork) isGuessOfRunning() bool {
	samePort := appspec.Spec{ContainerPort: n.port}.WithDefaults().ContainerPort == n.running.ContainerPort
	sameProtocol := n.declares("protocol") || n.protocol == cmp.Or(n.running.Protocol, appspec.HTTP)
	if !samePort || !sameProtocol {
		return false
	}
	check := n.running.Health.Type
	guessesCheck := n.HealthCheck == nil && !n.declares("health") &&
		(check == appspec.HealthTCP || check == appspec.HealthNone)
	return !guessesCheck || n.surelyListens() == (check == appspec.HealthTCP)
}

// listensAsBefore reports whether nothing suggests that a service has another port than when it was
// last applied. Its sealed values cannot be compared, so settings of a port must name that one.
func (n *serviceNetwork) listensAsBefore() bool {
	command := slices.Concat(n.Entrypoint, n.Command)
	_, same := runningSpans(command, slices.Concat(n.running.Entrypoint, n.running.Command))
	settings := strings.Join(command, " ")
	for name, value := range n.Environment.ToMapping() {
		_, sealed := n.running.SecretEnv[name]
		same = same && (sealed || n.running.Env[name] == value)
		settings += " " + name + "=" + value
	}
	if listenSettingRE.MatchString(settings) {
		return same && strings.Contains(settings, strconv.Itoa(n.running.ContainerPort))
	}
	return same && n.Build == nil && n.Image == n.running.Image
}
