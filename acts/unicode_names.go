package acts

import (
	"slices"

	"golang.org/x/text/unicode/norm"
)

// unicodeForms returns name followed by its composed and decomposed forms, without duplicates. They
// look identical, and users cannot tell which one a keyboard, file system or library produced
// (Unicode TR 15).
func unicodeForms(name string) []string {
	forms := []string{name}
	for _, f := range []norm.Form{norm.NFC, norm.NFD} {
		if x := f.String(name); !slices.Contains(forms, x) {
			forms = append(forms, x)
		}
	}
	return forms
}
