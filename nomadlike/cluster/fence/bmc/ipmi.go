package bmc

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/bougou/go-ipmi/pkg/client"
	"github.com/bougou/go-ipmi/pkg/command/chassis"
	"github.com/bougou/go-ipmi/pkg/types"
)

// IPMI is a fence agent for IPMI 2.0 over LAN. The user needs the privilege level operator.
type IPMI struct {
	Address            string // HOST or HOST:PORT
	Username, Password string
}

// PowerOff implements fence.Agent.
func (a IPMI) PowerOff(ctx context.Context) error {
	host, port := a.Address, 623
	if h, p, err := net.SplitHostPort(a.Address); err == nil {
		if port, err = strconv.Atoi(p); err != nil {
			return fmt.Errorf("invalid port %q (want a number)", p)
		}
		host = h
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
	return powerOff(ctx, func() (bool, error) {
		status, err := c.GetChassisStatus(ctx)
		return err == nil && !status.PowerIsOn, err
	}, func() error {
		_, err := c.ChassisControl(ctx, chassis.ChassisControlPowerDown)
		return err
	})
}
