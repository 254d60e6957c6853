package gate

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket"
)

func (g *Gate) checkMessage(m *message) error {
	if m.Program == programKeepalive {
		return nil
	}
	if m.Program != programRemote || m.Type != socket.Call {
		return fmt.Errorf("a message of type %d to the program %#x is not allowed", m.Type, m.Program)
	}
	switch m.Procedure {
	case procAuthList, procSupportsFeature, procRegisterCloseCallback, procUnregisterCloseCallback, procClose:
		return nil
	case procOpen:
		return checkOpen(m.arguments())
	case procMigratePrepare:
		if g.prepared {
			return errors.New("a connection is for one guest")
		}
		return g.checkPhase(m.arguments())
	case procMigrateFinish:
		return g.checkPhase(m.arguments())
	}
	return fmt.Errorf("libvirt's procedure %d is not allowed", m.Procedure)
}

// checkOpen refuses other URIs than QEMU's, because libvirtd would follow them, for example by running a command.
func checkOpen(args *decoder) error {
	uri := args.optionalText()
	if args.err == nil && uri != "qemu:///system" && uri != "qemu:///session" {
		return fmt.Errorf("the URI %.100q is not allowed", uri)
	}
	return args.err
}

// checkPhase checks the arguments with which both phases begin. Only flags follow.
func (g *Gate) checkPhase(args *decoder) error {
	params, cookie := args.parameters(), args.text()
	if args.err != nil {
		return args.err
	}
	for _, p := range params {
		if err := g.checkParameter(p); err != nil {
			return err
		}
	}
	if cookie == "" {
		return nil
	}
	root, err := parse(strings.TrimSuffix(cookie, "\x00"))
	if err != nil {
		return err
	}
	for _, stored := range root.named("domain") { // libvirtd keeps it for the guest's next start
		if err := g.Permits.checkDomain(stored); err != nil {
			return err
		}
	}
	return nil
}

// harmless has the parameters that may have any value.
var harmless = []string{
	golibvirt.MigrateParamBandwidth, golibvirt.MigrateParamListenAddress, golibvirt.MigrateParamMigrateDisks,
	golibvirt.MigrateParamParallelConnections, golibvirt.MigrateParamTLSDestination,
}

func (g *Gate) checkParameter(p parameter) error {
	switch {
	case p.name == golibvirt.MigrateParamDestXML, p.name == golibvirt.MigrateParamPersistXML:
		return Permits(g.noteGuest).Check(p.text)
	case p.name == golibvirt.MigrateParamURI && strings.HasPrefix(p.text, "tcp:"): // other kinds name a file
		return nil
	case p.name == golibvirt.MigrateParamDestName:
		return g.checkName(p.text)
	case slices.Contains(harmless, p.name):
		return nil
	}
	return fmt.Errorf("the parameter %.100q with the value %.100q is not allowed", p.name, p.text)
}

func (g *Gate) noteGuest(instanceID string) (*Permit, error) {
	g.guest = instanceID
	return g.Permits(instanceID)
}

// checkName allows only the name of the source's guest. The last phase looks a guest up by it, and starts or ends it.
func (g *Gate) checkName(name string) error {
	permit, err := g.Permits(g.guest)
	if err == nil && !slices.Contains(permit.Names, name) {
		return fmt.Errorf("the destination_name %.100q is not that of instance %s", name, g.guest)
	}
	return err
}
