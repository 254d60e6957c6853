// Package gate stands between the source of a live migration and the destination's libvirtd. Any client of libvirtd
// is as good as root, so the gate passes only the calls of a migration, and only for a guest that keeps to what the
// destination has prepared for it.
package gate

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket"
	"github.com/hashicorp/go-hclog"
)

// Permits returns the permit of an instance for which this host waits, and an error for any other.
type Permits func(instanceID string) (*Permit, error)

// Relay copies the calls of one connection to libvirtd until that fails, and answers those that it refuses. The
// caller copies libvirtd's answers. They do not mix with a refusal, because the source makes one call at a time.
func Relay(libvirtd io.Writer, source io.ReadWriter, permits Permits, log hclog.Logger) error {
	for {
		m, err := readMessage(source)
		if err != nil {
			return err
		}
		if reason := permits.checkMessage(m); reason != nil {
			log.Warn("refused a live migration", "reason", reason)
			_, err = source.Write(m.failure("the destination refuses the migration: " + reason.Error()))
		} else {
			_, err = libvirtd.Write(m.raw)
		}
		if err != nil {
			return err
		}
	}
}

func (permits Permits) checkMessage(m *message) error {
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
	case procMigratePrepare, procMigrateFinish:
		return permits.checkPhase(m.arguments())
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
func (permits Permits) checkPhase(args *decoder) error {
	params, cookie := args.parameters(), args.text()
	if args.err != nil {
		return args.err
	}
	for _, p := range params {
		if err := permits.checkParameter(p); err != nil {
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
		if err := permits.checkDomain(stored); err != nil {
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

func (permits Permits) checkParameter(p parameter) error {
	switch {
	case p.name == golibvirt.MigrateParamDestXML, p.name == golibvirt.MigrateParamPersistXML:
		return permits.Check(p.text)
	case p.name == golibvirt.MigrateParamURI && strings.HasPrefix(p.text, "tcp:"): // other kinds name a file
		return nil
	case p.name == golibvirt.MigrateParamDestName && isName(p.text):
		return nil
	case slices.Contains(harmless, p.name):
		return nil
	}
	return fmt.Errorf("the parameter %.100q with the value %.100q is not allowed", p.name, p.text)
}

// Check returns an error if a guest with the definition could reach more of the host than its permit has.
func (permits Permits) Check(definition string) error {
	domain, err := parse(definition)
	if err != nil {
		return err
	}
	return permits.checkDomain(domain)
}

func (permits Permits) checkDomain(domain *element) error {
	ids := domain.named("uuid")
	if domain.Name.Local != "domain" || len(ids) != 1 {
		return errors.New("a definition is not that of a domain with one uuid")
	}
	permit, err := permits(string(ids[0].text))
	if err != nil {
		return err
	}
	return permit.check(domain)
}
