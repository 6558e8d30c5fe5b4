package setup

import (
	"cmp"
	"strings"
)

const (
	profileFlag = "--profile"
	// defaultProfile is that of an orchd without the flag.
	defaultProfile = "lan"
	// newClusterProfile tolerates the pauses of rented machines and their disks.
	newClusterProfile = "cloud"
)

// clusterProfile returns the timing profile for the nodes to add. A node with shorter timeouts than its leader's
// would start needless elections.
func clusterProfile(first *machine, added []*machine) string {
	if first.isMember() || !first.plainOptions {
		return cmp.Or(first.ownProfile(), defaultProfile)
	}

	for _, m := range added {
		if profile := m.ownProfile(); profile != "" {
			return profile
		}
	}
	return newClusterProfile
}

// ownProfile returns the profile that the machine is configured with, or "".
func (m *machine) ownProfile() string {
	if !m.plainOptions && m.arguments != "" { // only the process shows what systemd makes of the files
		return flagValue(strings.Fields(m.arguments), profileFlag)
	}
	return strings.Trim(m.option(profileFlag), `"'\`)
}

// chooseProfile gives a new node the cluster's profile, unless the user has configured another.
func (m *machine) chooseProfile(profile string) {
	own := m.ownProfile()
	if cmp.Or(own, defaultProfile) == profile {
		return
	}

	if own != "" || !m.plainOptions {
		m.warn("the cluster has %s %s: set that in this machine's ORCHD_OPTS too", profileFlag, profile)
		return
	}
	m.newOptions = append(m.newOptions, profileFlag, profile)
}
