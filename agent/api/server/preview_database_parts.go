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

// plainDatabasePrefixes are often mixed for one database, as in DB_HOST and POSTGRES_DB.
var plainDatabasePrefixes = []string{"DB_", "DATABASE_", "POSTGRES_", "MYSQL_", "MARIADB_"}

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

		prefixes := []string{strings.ToUpper(match[1])}
		if slices.Contains(plainDatabasePrefixes, prefixes[0]) {
			prefixes = append(prefixes, plainDatabasePrefixes...)
		}
		part := func(endings ...string) string {
			for _, prefix := range prefixes {
				for _, ending := range endings {
					if value := byUpperCase[prefix+ending]; value != "" {
						return value
					}
				}
			}
			return ""
		}

		user, name := part("USER", "USERNAME"), part("NAME", "DATABASE", "DB", "DBNAME")
		if user == "" && name == "" { // one server may have the databases of both
			continue
		}
		if port := part("PORT"); port != "" && !strings.Contains(host, ":") {
			host += ":" + port
		}
		found = append(found, databaseURL{key: key, hosts: host, user: user, path: name})
	}

	return found
}
