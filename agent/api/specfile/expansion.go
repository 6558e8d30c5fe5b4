package specfile

import "fmt"

const (
	// maxValueExpansion is the longest variable that Linux allows. Splitting a command takes quadratic time.
	maxValueExpansion = 128 << 10
	// maxProjectExpansion is room for 500 services of the largest size.
	maxProjectExpansion = 32 << 20
)

// Lookup returns a variable, and whether it is set.
type Lookup = func(name string) (string, bool)

// Expansion limits the text that references to variables insert, which grows exponentially if variables repeat
// each other.
type Expansion struct {
	// Fault describes the first reference that did not fit. From then on all variables are empty.
	Fault string

	total int
}

// LimitValue returns the lookup for one value.
func (x *Expansion) LimitValue(lookup Lookup) Lookup {
	return x.limit(lookup, maxValueExpansion, "128 KiB into one value")
}

// LimitEnvFile returns the lookup for one env file. It includes the values that were parsed, which the parser
// would otherwise read by itself.
func (x *Expansion) LimitEnvFile(lookup Lookup, parsed map[string]string) Lookup {
	return x.limit(func(name string) (value string, isSet bool) {
		if value, isSet = lookup(name); !isSet {
			value, isSet = parsed[name]
		}
		return value, isSet
	}, MaxSize, "1 MiB into one env file")
}

func (x *Expansion) limit(lookup Lookup, room int, limit string) Lookup {
	return func(name string) (string, bool) {
		if x.Fault != "" {
			return "", true
		}
		value, isSet := lookup(name)
		if room, x.total = room-len(value), x.total+len(value); x.total > maxProjectExpansion {
			room, limit = -1, "32 MiB into one project"
		}
		if room < 0 {
			x.Fault = fmt.Sprintf("cannot expand variable %.80s: variables may insert at most %s; "+
				"refer to it less often, or make it shorter", name, limit)
		}
		return value, isSet
	}
}
