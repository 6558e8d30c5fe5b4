package cli

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"orch/agent/api"
)

// HiddenCredential replaces a value that is not shown.
const HiddenCredential = "(hidden)"

var (
	// userInfoRE matches the credentials in a URL, and in user:password@tcp(host).
	userInfoRE = regexp.MustCompile(`(://)\S*(@)|[\w.-]+:\S*(@tcp\()`)
	// credentialRE matches from what introduces a credential to the end, because the quoting of the
	// credential is unknown. The short flags are those of mysql, redis-cli and curl.
	credentialRE = regexp.MustCompile(`(?s)((?i:` +
		`(?:^|[\s"'])--?[\w.-]*` + credentialWords + `[\w.-]*|` + credentialWords + `[\w.-]*(?:\\?["'])?(?:\s*=|:[\s"'\\])|\b(?:bearer|basic) )|` +
		`(?:mysql|mariadb|mongo).*?[\s"']-p|(?:redis|valkey)-cli.*?[\s"']-a|curl.*?[\s"']-u).+`)
)

const credentialWords = `(?:pass|pwd|secret|token|key|auth|credential|signature|\bsig)`

// HideCredentials removes what looks like a credential from a command or a URL.
func HideCredentials(text string) string {
	return credentialRE.ReplaceAllString(userInfoRE.ReplaceAllString(text, "${1}"+HiddenCredential+"${2}${3}"), "${1} "+HiddenCredential)
}

// HideCredentialsInCommand returns a command as one line, with quotes around arguments that need them.
func HideCredentialsInCommand(args []string) string {
	words := slices.Clone(args)
	for i, word := range words {
		if word == "" || strings.ContainsAny(word, " \n") {
			words[i] = strconv.Quote(word)
		}
	}
	return HideCredentials(strings.Join(words, " "))
}

// HideCredentialsInChanges applies the same rules to the differences between two revisions. It only keeps
// credentials off the screen of a user who may read specs: for other roles, the nodes hide the values.
func HideCredentialsInChanges(changes []api.Change) {
	for i, c := range changes {
		key, _, _ := strings.Cut(c.Key, ".")
		for _, value := range []*string{&changes[i].From, &changes[i].To} {
			if *value != "" && (key == "labels" || key == "headers" || key == "page") {
				*value = HiddenCredential
			}
			*value = HideCredentials(*value)
		}
	}
}
