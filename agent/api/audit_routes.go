package api

// auditAction says how a route appears in the audit log.
type auditAction struct {
	name string // the orchctl command
	// keys are the only keys of the body that are recorded. The first is the subject, unless the path has one.
	keys string
	dry  dryRunFlag
}

// dryRunFlag is where a route's handler looks for a dry run. Elsewhere the flag hides nothing.
type dryRunFlag int

const (
	noDryRun dryRunFlag = iota
	dryInQuery
	dryInBody
	alwaysDry
)

// previewKeys leave out the password hashes.
const previewKeys = "previews.domain previews.data previews.shared_database previews.allow previews.max previews.sleep_after"

// auditedActions are recorded whatever their result, except for dry runs. So is a route for users that is in neither table.
var auditedActions = map[string]auditAction{
	"POST /v1/services":                        {name: "apply", keys: "name image"},
	"POST /v1/plan":                            {"apply", "name image", alwaysDry},
	"DELETE /v1/services/{name}":               {name: "service rm"},
	"POST /v1/services/{name}/rollback":        {name: "rollback", keys: "to"},
	"POST /v1/services/{name}/restart":         {name: "restart"},
	"POST /v1/services/{name}/scale":           {name: "scale", keys: "count"},
	"POST /v1/services/{name}/stop":            {name: "stop"},
	"POST /v1/services/{name}/start":           {name: "start"},
	"POST /v1/services/{name}/jobs/{job}/runs": {name: "job run"},
	"GET /v1/services/{name}/forward":          {name: "forward"},

	"POST /v1/projects/{name}/previews/{preview}":   {"preview up", "ttl with_data", dryInBody},
	"DELETE /v1/projects/{name}/previews/{preview}": {name: "preview rm"},

	"GET /v1/exec":                     {name: "exec"},
	"GET /v1/run":                      {name: "run"},
	"PUT /v1/bundles/{digest}":         {name: "upload files"},
	"PUT /v1/images/layer":             {name: "upload layer"},
	"POST /v1/images":                  {name: "push", keys: "name key"},
	"POST /v1/images/prune":            {name: "images prune", dry: dryInQuery},
	"POST /v1/registries":              {name: "registry login", keys: "host"},
	"DELETE /v1/registries/{host}":     {name: "registry logout"},
	"POST /v1/projects":                {name: "project create", keys: "name hosts ports call_all " + previewKeys},
	"POST /v1/projects/{name}":         {name: "project set", keys: "hosts ports call_all " + previewKeys},
	"POST /v1/projects/{name}/isolate": {name: "project isolate"},
	"POST /v1/projects/{name}/names":   {name: "define names"},
	"DELETE /v1/projects/{name}":       {name: "project rm"},
	"DELETE /v1/volumes/{key}":         {name: "volume rm", dry: dryInQuery},
	"POST /v1/volumes/{key}/move":      {"volume move", "to", dryInBody},
	"POST /v1/volumes/{key}/abandon":   {"volume abandon", "to", dryInBody},
	"POST /v1/volumes/{key}/expect":    {name: "volume expect"},
	"GET /v1/volumes/{key}/export":     {name: "volume export"},
	"GET /v1/volumes/{key}/dump":       {name: "volume dump", dry: dryInQuery},
	"GET /v1/volumes/{key}/files":      {name: "volume files", dry: dryInQuery},
	"POST /v1/volumes/{key}/import":    {name: "volume import", dry: dryInQuery},
	"POST /v1/projects/{name}/data":    {name: "preview copy data"},
	"POST /v1/volumes/{key}/backup":    {name: "volume backup"},
	"POST /v1/volumes/{key}/verify":    {name: "volume verify"},
	"POST /v1/volumes/{key}/restore":   {"volume restore", "from as", dryInBody},
	"DELETE /v1/volumes/{key}/restore": {name: "volume restore --cancel"},
	"POST /v1/backup/restore":          {"backup restore", "cluster rehearse", dryInBody},
	"POST /v1/backup/export":           {name: "backup now"},
	"POST /v1/backup/init":             {name: "backup init"},
	"POST /v1/backup/confirm-password": {name: "backup confirm password"},
	"GET /v1/snapshot":                 {name: "snapshot save"},
	"POST /v1/certificates":            {name: "cert put"},
	"DELETE /v1/certificates":          {name: "cert rm"},
	"POST /v1/certificates/order":      {name: "cert order", keys: "name"},
	"POST /v1/acme":                    {name: "cert auto"},
	"DELETE /v1/acme":                  {name: "cert auto off"},
	"POST /v1/dns":                     {name: "dns login"},
	"DELETE /v1/dns":                   {name: "dns logout"},
	"POST /v1/nodes/{id}/addresses":    {name: "dns address", keys: "addresses"},
	"POST /v1/notify":                  {name: "notify add", keys: "name"},
	"DELETE /v1/notify/{name}":         {name: "notify rm"},
	"POST /v1/notify/{name}/test":      {name: "notify test"},
	"POST /v1/init":                    {name: "init"},
	"POST /v1/join":                    {name: "join"},
	"POST /v1/admit":                   {name: "admit node", keys: "node.id"},
	"POST /v1/leave":                   {name: "leave"},
	"POST /v1/transfer":                {name: "transfer", keys: "to"},
	"POST /v1/upgrade":                 {name: "upgrade --finish"},
	"POST /v1/recover":                 {name: "recover"},
	"POST /v1/chaos":                   {"chaos", "service fault", dryInBody},
	"POST /v1/public-api":              {name: "api public", keys: "enabled hosts"},
	"POST /v1/wireguard":               {name: "wireguard", keys: "mode"},
	"DELETE /v1/nodes/{id}":            {name: "node rm"},
	"POST /v1/nodes/{id}/drain":        {name: "node drain"},
	"POST /v1/nodes/{id}/undrain":      {name: "node undrain"},
	"POST /v1/nodes/{id}/labels":       {name: "label"},
	"POST /v1/reboot":                  {"node reboot", "nodes all force", dryInBody},
	"POST /v1/reboot/cancel":           {name: "node reboot --cancel"},
	"GET /v1/token":                    {name: "token show"},
	"POST /v1/token":                   {name: "token rotate"},
	"POST /v1/people":                  {name: "grant", keys: "name role projects"},
	"DELETE /v1/people/{name}":         {name: "revoke"},
	"POST /v1/ca/rotate":               {name: "ca rotate"},
	"POST /v1/gossip/rotate":           {name: "gossip rotate"},
}

// auditedReads change nothing, and return no credential, sealed value or volume data. They are recorded only if they are refused.
var auditedReads = map[string]string{
	"GET /v1/overview": "overview", "GET /v1/ps": "ps", "GET /v1/status": "status", "GET /v1/nodes": "node ls",
	"GET /v1/node/report": "status", "GET /v1/events": "events", "GET /v1/audit": "audit", "GET /v1/calls": "calls",
	"GET /v1/logs": "logs", "GET /v1/logs/search": "logs", "GET /v1/last-words": "logs --previous",
	"GET /v1/stats": "stats", "GET /v1/stats/history": "stats", "GET /v1/jobs": "job ls", "GET /v1/trust": "trust",
	"GET /v1/public-api":      "api public",
	"GET /v1/services/{name}": "get", "GET /v1/services/{name}/revisions": "history", "GET /v1/services/{name}/rollback": "rollback",
	"GET /v1/services/{name}/jobs/{job}/runs/{run}/logs": "job logs", "GET /v1/projects/{name}/isolate": "project isolate",
	"GET /v1/owners": "apply", "POST /v1/check": "apply", "GET /v1/allowed-mounts": "apply",
	"POST /v1/bundles/{digest}": "apply", "GET /v1/images/platform": "push", "POST /v1/images/offer": "push",
	"POST /v1/projects/{name}/lock": "apply", "DELETE /v1/projects/{name}/lock": "apply", // a lock only makes another apply wait
	"GET /v1/images": "images", "GET /v1/registries": "registry list", "GET /v1/projects": "project ls",
	"GET /v1/projects/{name}/data": "preview up",

	"GET /v1/volumes": "volume ls", "GET /v1/restores": "volume restore", "GET /v1/volumes/{key}/backup": "volume backup",
	"GET /v1/volumes/{key}/backups": "volume backups", "GET /v1/volumes/{key}/verify": "volume verify", "GET /v1/backup": "backup status",
	"GET /v1/backup/export": "backup now",
	"GET /v1/certificates":  "cert list", "GET /v1/dns": "dns status", "GET /v1/notify": "notify ls",
	"GET /v1/reboot": "node reboot", "GET /v1/recover": "recover", "GET /v1/previews": "preview ls",
}
