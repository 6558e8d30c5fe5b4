package audit

import (
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
)

// classShares has each class's part of the size limit, in sixteenths.
var classShares = map[string]int64{"actions": 10, "failures": 2, "refusals": 2, "unauthenticated": 2}

// scopedShares has the sixteenths that scoped users, if there are any, take from the class actions. Each of them has
// the classes KIND@USER, with their refusals among the failures.
var scopedShares = map[string]int64{"actions": 3, "failures": 1}

func isAction(e api.AuditEntry) bool {
	return e.Result != api.AuditFailed && e.Result != api.AuditRefused
}

func isClass(class string) bool {
	kind, user, _ := strings.Cut(class, "@")
	isScopedClass := scopedShares[kind] > 0 && user != ""
	return classShares[class] > 0 || isScopedClass
}

// classOf depends on nothing that a user can choose, apart from the result.
func (l *Log) classOf(e api.AuditEntry) string {
	user, isGranted := l.cfg.View().Trust.User(e.User)
	_, wasScoped := l.files["actions@"+e.User]
	countsAsScoped := user.Projects != "" || (!isGranted && wasScoped)
	switch {
	case isAction(e) && countsAsScoped:
		return "actions@" + e.User
	case isAction(e):
		return "actions"
	case user.Projects != "":
		return "failures@" + e.User
	case e.User == "" || strings.HasPrefix(e.User, "node ") || e.Code == revokedCode:
		return "unauthenticated"
	case e.Result == api.AuditFailed:
		return "failures"
	}
	return "refusals"
}

// revokedCode is the code of api.ErrRemoved.
const revokedCode = "removed"

// shares returns the bytes that each class may have. Those of scoped users are equal and are not lent, so that none
// depends on what another user does. A former user's class counts with its size, if that is smaller.
func (l *Log) shares() map[string]int64 {
	shares, sixteenth := map[string]int64{}, l.cfg.MaxSize/16
	for class, part := range classShares {
		shares[class] = part * sixteenth
	}

	for kind, part := range scopedShares {
		sizes, room := map[string]int64{}, part*sixteenth
		for class, files := range l.files {
			if strings.HasPrefix(class, kind+"@") {
				sizes[class] = totalSize(files)
			}
		}

		for _, user := range l.cfg.View().Trust.Users {
			if user.Projects != "" {
				sizes[kind+"@"+user.Name] = room
			}
		}
		if len(sizes) > 0 {
			shares["actions"] -= room
		}

		var share int64
		for i, size := range slices.Sorted(maps.Values(sizes)) {
			share = room / int64(len(sizes)-i)
			room -= min(size, share)
			if size >= share {
				break
			}
		}

		for class := range sizes {
			shares[class] = share
		}
	}

	return shares
}

func totalSize(files []file) (size int64) {
	for _, f := range files {
		size += f.size
	}
	return size
}

// showsNotices reports whether a search gets the notices about a class. A scoped admin must not learn the
// users of other projects.
func (l *Log) showsNotices(q api.AuditQuery, class string) bool {
	_, name, isScoped := strings.Cut(class, "@")
	if !isScoped {
		return true
	}
	if q.User != "" && q.User != name {
		return false
	}
	user, _ := l.cfg.View().Trust.User(name)
	return q.Scope == nil || slices.ContainsFunc(slices.Collect(maps.Keys(q.Scope)), user.Projects.HasPreviewsOf)
}
