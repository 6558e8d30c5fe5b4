package main

import (
	"fmt"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// apidiff cannot follow an alias into another package, so it reports a moved type, and every
// declaration that mentions one, as changed. This file compares those declarations instead.

var (
	qualifiedName = regexp.MustCompile(`\b` + modulePath + `/[\w/]+\.\w+`)
	changedType   = regexp.MustCompile(`: changed from (.+) to (.+)$`)
	changedObject = regexp.MustCompile(`^\./([\w/]+)\.(?:\(\*)?(\w+)\)?(?:\.(\w+))?: changed from `) // package, name, member
)

// aliases maps the qualified name of each alias in a module to that of its type.
type aliases map[string]string

func findAliases(module *apidiff.Module) aliases {
	found := aliases{}
	for _, pkg := range module.Packages {
		for _, name := range pkg.Scope().Names() {
			if object, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && object.IsAlias() {
				found[pkg.Path()+"."+name] = types.Unalias(object.Type()).String()
			}
		}
	}
	return found
}

// recheck returns the incompatible changes that remain of one that apidiff has reported.
func (a aliases) recheck(message string, released, current *apidiff.Module) []string {
	if sides := changedType.FindStringSubmatch(message); sides != nil && sides[1] != sides[2] &&
		a.resolve(sides[1]) == a.resolve(sides[2]) {
		return nil // the type of another package was renamed, and is compared there
	}
	match := changedObject.FindStringSubmatch(message)
	if match == nil {
		return []string{message}
	}
	old, now := lookUp(released, match[1], match[2]), lookUp(current, match[1], match[2])
	if member := match[3]; member != "" && old != nil && now != nil {
		old, _, _ = types.LookupFieldOrMethod(old.Type(), true, nil, member)
		now, _, _ = types.LookupFieldOrMethod(now.Type(), true, nil, member)
	}
	if old == nil || now == nil || fmt.Sprintf("%T", old) != fmt.Sprintf("%T", now) || a.describe(old.Type()) != a.describe(now.Type()) {
		return []string{message}
	}
	if _, isType := old.(*types.TypeName); !isType {
		return nil
	}
	var changes []string
	oldFacts, newFacts := a.typeFacts(old.Type()), a.typeFacts(now.Type())
	for _, fact := range subtract(oldFacts, newFacts) {
		changes = append(changes, fmt.Sprintf("./%s.%s: moved, and lost %s", match[1], match[2], fact))
	}
	return changes
}

func lookUp(module *apidiff.Module, dir, name string) types.Object {
	i := slices.IndexFunc(module.Packages, func(pkg *types.Package) bool { return pkg.Path() == modulePath+"/"+dir })
	return module.Packages[i].Scope().Lookup(name)
}

// describe prints a type with its aliases resolved, and a function without parameter names.
func (a aliases) describe(t types.Type) string {
	if signature, ok := t.(*types.Signature); ok {
		list := func(tuple *types.Tuple) string {
			var parts []string
			for v := range tuple.Variables() {
				parts = append(parts, a.describe(v.Type()))
			}
			return strings.Join(parts, ", ")
		}
		variadic := ""
		if signature.Variadic() {
			variadic = "..."
		}
		return fmt.Sprintf("func(%s%s) (%s)", list(signature.Params()), variadic, list(signature.Results()))
	}
	return a.resolve(t.String())
}

// resolve replaces each alias in a text with the name of its type.
func (a aliases) resolve(text string) string {
	return qualifiedName.ReplaceAllStringFunc(text, func(name string) string {
		if target, ok := a[name]; ok {
			return target
		}
		return name
	})
}

// typeFacts lists what a program can rely on about a named type.
func (a aliases) typeFacts(t types.Type) (facts []string) {
	if types.Comparable(t) {
		facts = append(facts, "comparability")
	}
	for kind, receiver := range map[string]types.Type{"method": t, "pointer method": types.NewPointer(t)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			if method.Obj().Exported() {
				facts = append(facts, fmt.Sprintf("%s %s %s", kind, method.Obj().Name(), a.describe(method.Type())))
			}
		}
	}
	switch underlying := t.Underlying().(type) {
	case *types.Struct:
		for field := range underlying.Fields() {
			if field.Exported() {
				facts = append(facts, fmt.Sprintf("field %s %s", field.Name(), a.describe(field.Type())))
			}
		}
	case *types.Interface: // a new method would break the implementations
		facts = append(facts, fmt.Sprintf("its size of %d methods", underlying.NumMethods()))
	default:
		facts = append(facts, "underlying type "+a.describe(underlying))
	}
	slices.Sort(facts)
	return facts
}
