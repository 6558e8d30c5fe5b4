package fsm

// setOf is for looking up the entries of one list in another, where a request decides how long both are.
func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, entry := range list {
		set[entry] = true
	}
	return set
}
