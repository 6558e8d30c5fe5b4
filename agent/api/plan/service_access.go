package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// AllowParser returns the allow list of a spec as prefixes. The syntax belongs to package specfile.
type AllowParser func(appspec.Spec) []netip.Prefix

// bypassWarnings names the published ports on which the rules about requests do not apply. They are
// not refused, because such a port often carries another protocol, such as SSH.
func bypassWarnings(spec appspec.Spec) []string {
	var keys, ports []string
	if len(spec.Deny.Agents) > 0 {
		keys = append(keys, "deny.agents")
	}
	if len(spec.BasicAuth) > 0 {
		keys = append(keys, "basic_auth")
	}
	if spec.RateLimit != nil {
		keys = append(keys, "rate_limit")
	}

	for _, p := range spec.Ports {
		if p.Container != spec.ContainerPort && p.Address == "" {
			ports = append(ports, strconv.Itoa(p.Public))
		}
	}
	if len(keys) == 0 || len(ports) == 0 {
		return nil
	}

	subject := "port " + ports[0] + " is"
	if len(ports) > 1 {
		subject = "ports " + strings.Join(ports, ", ") + " are"
	}

	return []string{fmt.Sprintf("%s forwarded as plain TCP, without %s; only allow and deny.addresses apply there",
		subject, strings.Join(keys, " and "))}
}

// failedUpdateWarnings says which access rules of spec an automatic rollback would undo.
// startsContainers means that applying spec replaces containers or runs its before command.
func failedUpdateWarnings(sv fsm.Service, spec appspec.Spec, startsContainers bool, parse AllowParser) []string {
	target := sv.Newest()
	if good, ok := sv.LastGood(); ok && target.Outcome != fsm.Good {
		target = good
	}
	loosened := loosenedAccess(spec, target.Spec, parse)
	hasUnprovenBuild := target.Build != sv.Newest().Build
	mayFail := startsContainers || hasUnprovenBuild
	if loosened == "" || !mayFail {
		return nil
	}
	return []string{fmt.Sprintf("if this update fails, it is rolled back to revision %d, which %s; "+
		"to prevent that, run 'orchctl upgrade --finish', or first apply only the access rules",
		target.Number, loosened)}
}

// accessRollbackWarning says which protections a rollback keeps, or below fsm.SafeDefaultsLevel which it undoes.
func accessRollbackWarning(v *fsm.State, sv fsm.Service, target fsm.Revision, parse AllowParser) string {
	if v.AtLevel() >= fsm.SafeDefaultsLevel {
		return keptProtectionsWarning(v, sv, target)
	}
	if loosened := loosenedAccess(sv.Spec, target.Spec, parse); loosened != "" {
		return fmt.Sprintf("revision %d %s: apply a spec with the access rules that you want", target.Number, loosened)
	}
	return ""
}

// loosenedAccess describes how target admits clients that current rejects, or returns "".
func loosenedAccess(current, target appspec.Spec, parse AllowParser) string {
	if !target.Public() && target.PublicPort == 0 && len(target.Ports) == 0 {
		return ""
	}

	var changes []string
	if lacksAny(target.Deny.Addresses, current.Deny.Addresses) || lacksAny(target.Deny.Agents, current.Deny.Agents) {
		changes = append(changes, "lacks entries of deny")
	}

	allowed := parse(current)
	isNew := func(p netip.Prefix) bool {
		return !slices.ContainsFunc(allowed, func(a netip.Prefix) bool { return a.Bits() <= p.Bits() && a.Contains(p.Addr()) })
	}

	switch {
	case len(allowed) == 0:
	case len(target.Allow) == 0:
		changes = append(changes, "serves every address (no allow)")
	case slices.ContainsFunc(parse(target), isNew):
		changes = append(changes, "allows other addresses")
	}

	var users []string
	for user, hash := range target.BasicAuth {
		if current.BasicAuth[user] != hash {
			users = append(users, user)
		}
	}
	slices.Sort(users)

	switch {
	case len(current.BasicAuth) == 0:
	case len(target.BasicAuth) == 0:
		changes = append(changes, "asks for no password (no basic_auth)")
	case len(users) > 0:
		changes = append(changes, "accepts the earlier password of "+strings.Join(users, ", "))
	}

	return strings.Join(changes, " and ")
}

func lacksAny(list, entries []string) bool {
	return slices.ContainsFunc(entries, func(entry string) bool { return !slices.Contains(list, entry) })
}
