package tidy

import (
	"fmt"
	"regexp"
	"strconv"
)

var (
	newestLevelRE   = regexp.MustCompile(`(?m)^const NewestLevel = (\d+)$`)
	releasedLevelRE = regexp.MustCompile(`(?m)^## [0-9a-f][0-9a-f.]+ \(.* (\d+)\)$`)
)

// checkOneLevelPerRelease allows one state level above that of the changelog's newest release.
func checkOneLevelPerRelease(t *sourceTree) []finding {
	newest, released := t.firstNumber("fsm/level.go", newestLevelRE), t.firstNumber("CHANGELOG.md", releasedLevelRE)
	switch {
	case newest == 0:
		return []finding{{"fsm/level.go", 0, `expected the line "const NewestLevel = N"`}}
	case released == 0:
		return []finding{{"CHANGELOG.md", 0, `expected a heading such as "## 1.0.0 (level 22)"`}}
	case newest > released+1:
		return []finding{{"fsm/level.go", 0, fmt.Sprintf("level %d is not released yet; add to it instead of opening another", released+1)}}
	}
	return nil
}

// firstNumber returns the number that re first captures in a file, or 0.
func (t *sourceTree) firstNumber(file string, re *regexp.Regexp) int {
	for _, f := range t.texts {
		if f.path != file {
			continue
		}
		if m := re.FindSubmatch(f.data); m != nil {
			n, _ := strconv.Atoi(string(m[1]))
			return n
		}
	}
	return 0
}
