package bmc

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/bougou/go-ipmi/pkg/client"
	"github.com/bougou/go-ipmi/pkg/command/chassis"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
)

// IPMI is a fence agent for IPMI 2.0 over LAN. The user needs the privilege level operator.
type IPMI struct {
	Address            string // HOST or HOST:PORT
	Username, Password string
}

// PowerOff implements fence.Agent.
func (a IPMI) PowerOff(ctx context.Context) error {
	return a.session(ctx, func(c *controller) error { return powerOff(ctx, c.isOff, c.cut) })
}

// Power implements fence.Switch. A reboot waits until the host has shut down, and starts it.
func (a IPMI) Power(ctx context.Context, action fence.Action) error {
	return a.session(ctx, func(c *controller) error { return c.power(ctx, action) })
}

// hostPort returns the host without brackets, because the library adds those of an IPv6 address.
func (a IPMI) hostPort() (host string, port int, err error) {
	host, text, err := net.SplitHostPort(a.Address)
	if err != nil {
		return strings.Trim(a.Address, "[]"), 623, nil
	}
	if port, err = strconv.Atoi(text); err != nil {
		return "", 0, fmt.Errorf("invalid port %q (want a number)", text)
	}
	return host, port, nil
}

func (a IPMI) session(ctx context.Context, use func(*controller) error) error {
	host, port, err := a.hostPort()
	if err != nil {
		return err
	}
	c, err := client.NewClient(host, port, a.Username, a.Password)
	if err != nil {
		return err
	}
	c.WithInterface(client.InterfaceLanplus).WithMaxPrivilegeLevel(types.PrivilegeLevelOperator)
	c.WithCipherSuiteID(types.CipherSuiteID17, types.CipherSuiteID3) // both authenticate and encrypt
	defer func() { _ = c.Close(ctx) }()
	if c.Connect(ctx) != nil { // the library's errors quote hashes of the password
		return fmt.Errorf("no IPMI 2.0 session with %s (check the address, the user and the password)", a.Address)
	}
	control := func(command chassis.ChassisControl) func() error {
		return func() error {
			_, err := c.ChassisControl(ctx, command)
			return err
		}
	}
	return use(&controller{cut: control(chassis.ChassisControlPowerDown), on: control(chassis.ChassisControlPowerUp),
		shutDown: control(chassis.ChassisControlSoftShutdown),
		isOff: func() (bool, error) {
			status, err := c.GetChassisStatus(ctx)
			return err == nil && !status.PowerIsOn, err
		}})
}
