package tidy

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const reserveAdvice = "use testutil.ReserveAddr, ReservePort, ReserveNetwork or ReserveSubnet"

// isTestCode reports whether a file is a test, or code that tests and benchmarks run on this machine.
func (f goFile) isTestCode() bool {
	dirs := []string{
		"scripts/testkit/testutil", "scripts/testkit/testcluster", "scripts/testkit/enginetest", "scripts/bench",
		"scripts/run/with-engine",
	}
	return f.isTestOrFixture() || slices.ContainsFunc(dirs, func(dir string) bool { return isUnder(f.dir, dir) })
}

// forEachAddressUser visits the top-level declarations of all code that must reserve its addresses.
func (t *sourceTree) forEachAddressUser(visit func(goFile, ast.Decl)) {
	for _, f := range t.goFiles {
		if !f.isTestCode() || f.dir == "scripts/check/tidy" || strings.HasPrefix(f.path, "scripts/testkit/testutil/reserve") {
			continue
		}
		for _, decl := range f.ast.Decls {
			visit(f, decl)
		}
	}
}

var (
	// ownLoopback matches the start of a loopback address outside 127.0.0.0/24. Data and the in-memory
	// network do not need one, so whoever writes it hopes to be its only user.
	ownLoopback = regexp.MustCompile(`(^|[^\d.])127\.([1-9]\d*\.\d+|0\.[1-9]\d*)\.`)
	// sharedEndpoint matches a fixed port of this machine. Tests dial port 1 because nobody listens there.
	sharedEndpoint = regexp.MustCompile(`^(https?://)?(127[\d.]+|localhost|0\.0\.0\.0|\[::1?\]|):([2-9]|[1-9]\d+)(/|$)`)
)

// defaultAddressTest must occupy the default address of a node, to see that 'orchctl dev up' avoids it.
const defaultAddressTest = "cmd/orchctl/admin/dev/dev_test.go"

// checkFixedAddresses rejects constant addresses that another test, or another run, could use too.
func checkFixedAddresses(t *sourceTree) (found []finding) {
	t.forEachAddressUser(func(f goFile, decl ast.Decl) {
		ast.Inspect(decl, func(n ast.Node) bool {
			if text, ok := stringLiteral(n); ok && ownLoopback.MatchString(text) {
				found = append(found, f.findingAt(n,
					"this loopback address is not reserved; %s, or 127.0.0.x if it is only data", reserveAdvice))
			}
			call, ok := n.(*ast.CallExpr)
			if !ok || !f.opensSocket(call) || f.path == defaultAddressTest {
				return true
			}
			for _, arg := range call.Args {
				if addr := f.constantText(arg, decl); sharedEndpoint.MatchString(addr) {
					found = append(found, f.findingAt(arg, "%s is not reserved; %s", addr, reserveAdvice))
				}
			}
			return true
		})
	})
	return found
}

// opensSocket reports whether a call binds or dials an address on the real network.
func (f goFile) opensSocket(call *ast.CallExpr) bool {
	pkg, name := f.callee(call)
	switch pkg {
	case "net", "crypto/tls", module + "/proxy":
		return strings.HasPrefix(name, "Listen") || strings.HasPrefix(name, "Dial")
	case "net/http":
		return strings.HasPrefix(name, "ListenAndServe") || name == "Get" || name == "Head" || name == "Post"
	case "": // the methods of net.ListenConfig and net.Dialer
		return len(call.Args) == 3 && (name == "Listen" || name == "ListenPacket" || name == "DialContext")
	}
	return false
}

// constantText evaluates a string expression within decl. Each part that is not constant becomes "?".
func (f goFile) constantText(e ast.Expr, decl ast.Decl) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		return strings.Trim(e.Value, "\"`")
	case *ast.BinaryExpr:
		return f.constantText(e.X, decl) + f.constantText(e.Y, decl)
	case *ast.CallExpr:
		if pkg, name := f.callee(e); pkg == "net" && name == "JoinHostPort" && len(e.Args) == 2 {
			return f.constantText(e.Args[0], decl) + ":" + f.constantText(e.Args[1], decl)
		}
	case *ast.Ident:
		values := valuesOf(e.Name, decl)
		for _, other := range f.ast.Decls {
			if _, global := other.(*ast.GenDecl); global && len(values) == 0 {
				values = valuesOf(e.Name, other)
			}
		}
		if len(values) == 1 && !mentions(values[0], map[string]bool{e.Name: true}) {
			return f.constantText(values[0], &ast.BadDecl{})
		}
	}
	return "?"
}

// addressFormat matches the text before a number that completes an address, as in "127.%d" or "10.1.".
var addressFormat = regexp.MustCompile(
	`^(https?://)?(127|10|172|192)(\.\d+)*\.(%[dv]|$)|^(127[\d.]+|localhost):(%[dv]|$)|^:%[dv]$`)

// checkGuessedAddresses rejects addresses and ports that are made from the process ID or from random
// numbers. Both repeat sooner or later.
func checkGuessedAddresses(t *sourceTree) (found []finding) {
	t.forEachAddressUser(func(f goFile, decl ast.Decl) {
		variables := map[string]bool{}
		isGuessed := func(n ast.Node) bool { return mentions(n, variables) || containsCall(n, f.isGuess) }
		ast.Inspect(decl, func(n ast.Node) bool {
			if f.buildsAddress(n) && isGuessed(n) {
				found = append(found, f.findingAt(n, "a process ID or random number is not reserved; %s", reserveAdvice))
				return false
			}
			if call, ok := n.(*ast.CallExpr); ok && f.isGuess(call) && len(call.Args) == 1 {
				if buffer, ok := call.Args[0].(*ast.SliceExpr); ok { // rand.Read(id[:])
					variables[identName(buffer.X)] = true
				}
			}
			forEachAssignment(n, func(name string, value ast.Expr) { variables[name] = isGuessed(value) })
			return true
		})
	})
	return found
}

// isGuess reports whether a call returns the process ID or an unseeded random number.
func (f goFile) isGuess(call *ast.CallExpr) bool {
	pkg, name := f.callee(call)
	isRandom := isUnder(pkg, "math/rand") || pkg == "crypto/rand"
	return isRandom && !strings.HasPrefix(name, "New") || name == "Getpid" || name == "Getppid"
}

// buildsAddress reports whether an expression puts numbers into an address, or adds one to a port.
func (f goFile) buildsAddress(n ast.Node) bool {
	isFormat := func(e ast.Expr) bool { text, _ := stringLiteral(e); return addressFormat.MatchString(text) }
	isPort := func(e ast.Expr) bool {
		literal, ok := e.(*ast.BasicLit)
		if !ok {
			return false
		}
		number, _ := strconv.Atoi(literal.Value)
		return number > 1024 && number < 65536
	}
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return n.Op == token.ADD && (isFormat(n.X) || isPort(n.X) || isPort(n.Y))
	case *ast.CallExpr:
		pkg, name := f.callee(n)
		builders := []string{"net.IPv4", "net.JoinHostPort", "net/netip.AddrFrom4", "net/netip.AddrPortFrom"}
		return slices.Contains(builders, pkg+"."+name) || pkg == "fmt" && slices.ContainsFunc(n.Args, isFormat)
	}
	return false
}

// checkReleasedPorts rejects the use of a port that the kernel assigned, after its listener is closed.
// The kernel may have given it to another test by then.
func checkReleasedPorts(t *sourceTree) (found []finding) {
	t.forEachAddressUser(func(f goFile, decl ast.Decl) {
		forEachFuncBody(decl, func(statements []ast.Stmt) {
			for i, statement := range statements {
				listener := f.ephemeralListener(statement, decl)
				if listener != "" && usesAddrAfterClose(listener, statements[i+1:]) {
					found = append(found, f.findingAt(statement,
						"another test can get the port of %s once it is closed; %s", listener, reserveAdvice))
				}
			}
		})
	})
	return found
}

// ephemeralListener returns the variable in which a statement stores a listener or a server on a port
// that the kernel chooses, or "".
func (f goFile) ephemeralListener(statement ast.Stmt, decl ast.Decl) string {
	assignment, ok := statement.(*ast.AssignStmt)
	if !ok {
		return ""
	}
	call, ok := assignment.Rhs[0].(*ast.CallExpr)
	if !ok {
		return ""
	}
	pkg, name := f.callee(call)
	isEphemeral := pkg == "net/http/httptest" && (name == "NewServer" || name == "NewTLSServer")
	if strings.HasPrefix(name, "Listen") && len(call.Args) > 0 {
		addr := call.Args[len(call.Args)-1]
		isStruct := pkg == "net" && (name == "ListenTCP" || name == "ListenUDP")
		omitsPort := isStruct && !mentions(addr, map[string]bool{"Port": true})
		isEphemeral = omitsPort || strings.HasSuffix(f.constantText(addr, decl), ":0")
	}
	if !isEphemeral {
		return ""
	}
	return identName(assignment.Lhs[0])
}

// usesAddrAfterClose reports whether statements close a listener and then use its address, or return
// the address while the Close is deferred.
func usesAddrAfterClose(listener string, statements []ast.Stmt) bool {
	selects := func(n ast.Node, names ...string) bool {
		return contains(n, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			return ok && slices.Contains(names, s.Sel.Name) && mentions(s.X, map[string]bool{listener: true})
		})
	}
	variables := map[string]bool{}
	hasAddr := func(n ast.Node) bool {
		return selects(n, "Addr", "LocalAddr", "URL", "Listener") || mentions(n, variables)
	}
	closed, deferred := false, false
	for _, statement := range statements {
		if selects(statement, "File", "SyscallConn") {
			return false // a duplicate of the socket keeps the port
		}
		if closed && hasAddr(statement) {
			return true
		}
		switch s := statement.(type) {
		case *ast.ExprStmt:
			call, ok := s.X.(*ast.CallExpr)
			closed = closed || ok && selects(call.Fun, "Close")
		case *ast.DeferStmt:
			deferred = deferred || selects(s.Call.Fun, "Close")
		case *ast.ReturnStmt:
			if deferred && hasAddr(s) {
				return true
			}
		}
		forEachAssignment(statement, func(name string, value ast.Expr) {
			variables[name] = hasAddr(value) && name != "err" && !containsCall(value, isDial)
		})
	}
	return false
}

func isDial(call *ast.CallExpr) bool {
	name := identName(call.Fun)
	if s, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = s.Sel.Name
	}
	return strings.HasPrefix(strings.ToLower(name), "dial")
}
