package fsm

import (
	"fmt"
	"regexp"
	"strconv"
)

const maxAliases = 32

var aliasRE = regexp.MustCompile(`^[a-z0-9_]([a-z0-9._-]{0,251}[a-z0-9_])?$`)

func (s Spec) checkAliases(check func(ok bool, key string, value any, want string)) {
	check(len(s.Aliases) <= maxAliases, "aliases", len(s.Aliases), fmt.Sprintf("at most %d entries", maxAliases))
	for i, alias := range s.Aliases {
		check(aliasRE.MatchString(alias), fmt.Sprintf("aliases[%d]", i), strconv.Quote(alias),
			"a host name of lower-case letters, digits, dots, dashes and underscores, such as my_db")
	}
}
