package cluster

// The tests that run the command tree are in package cluster_test, because the tree imports this package.
const (
	ExitImpaired    = exitImpaired
	ExitUnreachable = exitUnreachable
)

var (
	DescribeQuorum = describeQuorum
	StatusTable    = statusTable
)
