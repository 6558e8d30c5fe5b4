package specfile

import (
	"fmt"

	"gopkg.in/yaml.v3"
)

// MaxEntries limits the keys of a mapping and the items of a list in a spec or Compose file. More
// would never fit into a command, and YAML decoders compare each key of a mapping with every other.
const MaxEntries = 10_000

// CheckEntries returns a fault if a mapping or list below n has more than MaxEntries entries.
func CheckEntries(file string, n *yaml.Node) Error { return checkEntries(file, n, "the file") }

func checkEntries(file string, n *yaml.Node, name string) Error {
	count := len(n.Content)
	if n.Kind == yaml.MappingNode {
		count /= 2
	}
	if count > MaxEntries {
		return Error{{file, n.Line, fmt.Sprintf("%s has %d entries; at most %d are allowed: move them into a file in the image or a volume",
			name, count, MaxEntries)}}
	}
	for i, c := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			name = displayKey(c)
		}
		if faults := checkEntries(file, c, name); faults != nil {
			return faults
		}
	}
	return nil
}
