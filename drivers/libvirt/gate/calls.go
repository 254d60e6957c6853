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
		return g.Permits.Check(p.text)
	case p.name == golibvirt.MigrateParamURI && strings.HasPrefix(p.text, "tcp:"): // other kinds name a file
		return nil
	case p.name == golibvirt.MigrateParamDestName && isName(p.text):
		return g.checkName(p.text)
	case slices.Contains(harmless, p.name):
		return nil
	}
	return fmt.Errorf("the parameter %.100q with the value %.100q is not allowed", p.name, p.text)
}

// checkName refuses the name of another's guest. The last phase finds the guest that it starts or ends by its name.
func (g *Gate) checkName(name string) error {
	id, err := g.DomainNamed(name)
	if err == nil && id != "" {
		_, err = g.Permits(id)
	}
	return err
}
