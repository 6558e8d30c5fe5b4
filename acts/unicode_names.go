package acts

import (
	"slices"

	"golang.org/x/text/unicode/norm"
)

// unicodeForms a name are the texts that look the same: as it came, composed and decomposed.
// Which one a keyboard, a file name or a library makes nobody sees (Unicode TR 15).
func unicodeForms(name string) []string {
	forms := []string{name}
	for _, f := range []norm.Form{norm.NFC, norm.NFD} {
		if x := f.String(name); !slices.Contains(forms, x) {
			forms = append(forms, x)
		}
	}
	return forms
}
