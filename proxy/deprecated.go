package proxy

// Procs returns the GOMAXPROCS that the first release used on a machine with that many cores.
//
// Deprecated: Keep the runtime's default, as orchd does.
func Procs(cores int) int { return cores + 1 }
