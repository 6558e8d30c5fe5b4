package postgres

import "fmt"

// oldPgvectorQuery returns the version of the image's pgvector, if that lacks one of the fixes in the warning.
const oldPgvectorQuery = `SELECT default_version FROM pg_available_extensions
	WHERE CASE name WHEN 'vector' THEN string_to_array(default_version, '.')::int[] < '{0,8,3}' END`

// warnOfOldPgvector is not part of the image, so that installations with an earlier image get the warning too.
func (p *installation) warnOfOldPgvector() {
	version, err := p.output(p.onPrimary("psql", "-XAt", "-d", "postgres", "-c", oldPgvectorQuery))
	if err != nil {
		fmt.Fprintf(p.Stderr, "warning: cannot check whether pgvector has known bugs: %v\n", err)
		return
	}
	if version != "" {
		fmt.Fprintf(p.Stderr, "warning: the image has pgvector %s, which has known bugs; see docs/postgres.md#extensions\n"+
			"  Before 0.8.2, a role that builds an HNSW index can read other tables' data (CVE-2026-3172).\n"+
			"  Before 0.8.3, VACUUM can corrupt an HNSW index.\n", version)
	}
}
