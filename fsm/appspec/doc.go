// Package appspec defines the spec of a service: its keys, their defaults and their validation.
//
// Everything here follows from one spec alone. Rules that need the cluster, such as who owns a route
// or a port, are in fsm, which imports this package and stores specs in its log. So the JSON names are
// permanent, and the code is as pure as that of fsm: it uses no clock, randomness, I/O or map order.
//
// spec.go has Spec and its defaults, and validation.go calls the check of each subject. compare.go
// says which changes replace containers. Each other file has one subject, with its types and checks.
package appspec
