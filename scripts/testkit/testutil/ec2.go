package testutil

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync"
)

// EC2 is a fake of the parts of the EC2 API that orchaws uses. Every instance is running until it
// is terminated. The zero value is ready to use.
type EC2 struct {
	// Moved, if not nil, is called when an Elastic IP is associated with a private address.
	Moved func(public, private string)

	mu         sync.Mutex
	terminated map[string]bool
	refused    map[string]bool
	interfaces []Interface
	addresses  []elasticIP
}

// Interface is the network interface of an instance. It outlives the instance.
type Interface struct{ ID, Instance, Primary, Second string }

// elasticIP is an Elastic IP. private is empty while it is not associated.
type elasticIP struct{ id, public, tag, private string }

// Terminate marks an instance as terminated.
func (e *EC2) Terminate(instance string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.terminated == nil {
		e.terminated = map[string]bool{}
	}
	e.terminated[instance] = true
}

// Refuse sets whether an action fails with UnauthorizedOperation.
func (e *EC2) Refuse(action string, refused bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.refused == nil {
		e.refused = map[string]bool{}
	}
	e.refused[action] = refused
}

// Attach attaches an interface to an instance, replacing any interface with the same ID.
func (e *EC2) Attach(i Interface) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.interfaces = slices.DeleteFunc(e.interfaces, func(x Interface) bool { return x.ID == i.ID })
	e.interfaces = append(e.interfaces, i)
}

// Allocate creates an unassociated Elastic IP with a tag in the form NAME=VALUE.
func (e *EC2) Allocate(public, tag string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.addresses = append(e.addresses, elasticIP{id: fmt.Sprintf("eipalloc-%017x", len(e.addresses)+1), public: public, tag: tag})
}

// InstanceFor returns the instance that an Elastic IP is associated with, or "".
func (e *EC2) InstanceFor(public string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, a := range e.addresses {
		if a.public == public {
			return e.interfaceWithIP(a.private).Instance
		}
	}
	return ""
}

// interfaceWithIP returns the interface that has a private address. Its Instance is empty if the
// instance is terminated.
func (e *EC2) interfaceWithIP(private string) Interface {
	for _, i := range e.interfaces {
		if private != "" && (i.Primary == private || i.Second == private) {
			if e.terminated[i.Instance] {
				i.Instance = ""
			}
			return i
		}
	}
	return Interface{}
}

func (e *EC2) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.ParseForm()
	e.mu.Lock()
	defer e.mu.Unlock()
	action := r.Form.Get("Action")
	switch {
	case e.refused[action]:
		writeEC2Error(w, http.StatusForbidden, "UnauthorizedOperation", "You are not authorized to perform this operation.")
	case action == "DescribeInstances":
		e.describeInstances(w, r)
	case action == "DescribeAddresses":
		e.describeAddresses(w, r)
	case action == "AssociateAddress":
		e.associateAddress(w, r)
	default:
		writeEC2Error(w, http.StatusBadRequest, "InvalidAction", "The action "+action+" is not valid for this web service.")
	}
}

// writeEC2Error writes an error in the format of the EC2 API reference.
func writeEC2Error(w http.ResponseWriter, status int, code, message string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Response><Errors><Error><Code>%s</Code><Message>%s</Message></Error></Errors><RequestID>0</RequestID></Response>", code, message)
}

func (e *EC2) describeInstances(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, "<DescribeInstancesResponse><reservationSet>")
	for i := 1; r.Form.Has(fmt.Sprintf("Filter.1.Value.%d", i)); i++ {
		id, state := r.Form.Get(fmt.Sprintf("Filter.1.Value.%d", i)), "running"
		if e.terminated[id] {
			state = "terminated"
		}
		fmt.Fprintf(w, "<item><instancesSet><item><instanceId>%s</instanceId><instanceState><name>%s</name></instanceState><networkInterfaceSet>", id, state)
		for _, x := range e.interfaces {
			if x.Instance != id || e.terminated[id] {
				continue
			}
			fmt.Fprintf(w, "<item><networkInterfaceId>%s</networkInterfaceId><privateIpAddressesSet><item><privateIpAddress>%s</privateIpAddress><primary>true</primary></item>", x.ID, x.Primary)
			if x.Second != "" {
				fmt.Fprintf(w, "<item><privateIpAddress>%s</privateIpAddress><primary>false</primary></item>", x.Second)
			}
			fmt.Fprint(w, "</privateIpAddressesSet></item>")
		}
		fmt.Fprint(w, "</networkInterfaceSet></item></instancesSet></item>")
	}
	fmt.Fprint(w, "</reservationSet></DescribeInstancesResponse>")
}

func (e *EC2) describeAddresses(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, "<DescribeAddressesResponse><addressesSet>")
	for _, a := range e.addresses {
		if "tag:"+a.tag != r.Form.Get("Filter.1.Name")+"="+r.Form.Get("Filter.1.Value.1") {
			continue
		}
		fmt.Fprintf(w, "<item><publicIp>%s</publicIp><allocationId>%s</allocationId><domain>vpc</domain>", a.public, a.id)
		if at := e.interfaceWithIP(a.private); at.ID != "" {
			if at.Instance != "" {
				fmt.Fprintf(w, "<instanceId>%s</instanceId>", at.Instance)
			}
			fmt.Fprintf(w, "<associationId>eipassoc-%s</associationId><networkInterfaceId>%s</networkInterfaceId><privateIpAddress>%s</privateIpAddress>", a.id, at.ID, a.private)
		}
		fmt.Fprint(w, "</item>")
	}
	fmt.Fprint(w, "</addressesSet></DescribeAddressesResponse>")
}

func (e *EC2) associateAddress(w http.ResponseWriter, r *http.Request) {
	id, to := r.Form.Get("AllocationId"), r.Form.Get("NetworkInterfaceId")
	which := slices.IndexFunc(e.addresses, func(a elasticIP) bool { return a.id == id })
	at := slices.IndexFunc(e.interfaces, func(i Interface) bool { return i.ID == to })
	if which < 0 {
		writeEC2Error(w, http.StatusBadRequest, "InvalidAllocationID.NotFound", "The allocation ID '"+id+"' does not exist")
		return
	}
	if at < 0 {
		writeEC2Error(w, http.StatusBadRequest, "InvalidNetworkInterfaceID.NotFound", "The networkInterface ID '"+to+"' does not exist")
		return
	}
	private := cmp.Or(r.Form.Get("PrivateIpAddress"), e.interfaces[at].Primary)
	switch {
	case private != e.interfaces[at].Primary && private != e.interfaces[at].Second:
		writeEC2Error(w, http.StatusBadRequest, "InvalidParameterValue", "Address "+private+" is not assigned to interface "+to)
		return
	case e.addresses[which].private != "" && e.addresses[which].private != private && r.Form.Get("AllowReassociation") == "false",
		slices.ContainsFunc(e.addresses, func(a elasticIP) bool { return a.id != id && a.private == private }):
		writeEC2Error(w, http.StatusBadRequest, "Resource.AlreadyAssociated",
			"resource "+id+" is already associated with associate-id eipassoc-"+id)
		return
	}
	e.addresses[which].private = private
	if e.Moved != nil {
		e.Moved(e.addresses[which].public, private)
	}
	fmt.Fprintf(w, "<AssociateAddressResponse><return>true</return><associationId>eipassoc-%s</associationId></AssociateAddressResponse>", id)
}
