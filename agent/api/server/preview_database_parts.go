package server

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// databaseHostRE matches a variable with the host of a database, such as DB_HOST, PGHOST or database__connection__host,
// and captures what the variables with its other parts begin with.
var databaseHostRE = regexp.MustCompile(
	`(?i)^((?:.*[_.])?(?:db|database|pg|postgres|postgresql|mysql|mariadb|mongo|mongodb|mssql)(?:[_.].*[_.]|[_.]*))` +
		`(?:host|hostname|server)$`)

// hostListRE matches hosts with optional ports, but no socket, URL or pattern.
var hostListRE = regexp.MustCompile(`^[\w\[][\w.:,\[\]-]*$`)

// databasesInParts returns the databases that are given as separate variables for the host, port, user and name.
func databasesInParts(variables map[string]string) (found []databaseURL) {
	byUpperCase := map[string]string{}
	for key, value := range variables {
		byUpperCase[strings.ToUpper(key)] = value
	}

	for _, key := range slices.Sorted(maps.Keys(variables)) {
		match, host := databaseHostRE.FindStringSubmatch(key), variables[key]
		if match == nil || !hostListRE.MatchString(host) || host == "0.0.0.0" { // that is where a database listens
			continue
		}

		part := func(endings ...string) string {
			for _, ending := range endings {
				if value := byUpperCase[strings.ToUpper(match[1])+ending]; value != "" {
					return value
				}
			}
			return ""
		}
		if port := part("PORT"); port != "" && !strings.Contains(host, ":") {
			host += ":" + port
		}
		found = append(found, databaseURL{
			key: key, hosts: host, user: part("USER", "USERNAME"), path: part("NAME", "DATABASE", "DB", "DBNAME"),
		})
	}

	return found
}
