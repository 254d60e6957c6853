package agent

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence/bmc"
)

// fenceDevices returns the devices of the server's fence blocks.
func fenceDevices(blocks []config.Fence) (fence.Devices, error) {
	devices := fence.Devices{}
	for _, f := range blocks {
		agent, err := fenceAgent(f)
		if err != nil {
			return nil, fmt.Errorf("server.fence %q: %w", f.Name, err)
		}
		d := fence.Device{Agent: agent, Type: f.Type, Timeout: f.Timeout, Automatic: f.Automatic}
		if len(f.PowerCommand) > 0 {
			d.Switch = fence.Command{Host: f.Name, Args: f.PowerCommand}
		} else if f.Type != "command" { // that program cuts the power, whatever the action
			d.Switch, _ = agent.(fence.Switch)
		}
		devices[f.Name] = d
	}
	return devices, nil
}

func fenceAgent(f config.Fence) (fence.Agent, error) {
	switch f.Type {
	case "command":
		return fence.Command{Host: f.Name, Args: f.Command}, nil
	case "ipmi":
		return bmc.IPMI{Address: f.Address, Username: f.Username, Password: f.Password}, nil
	}
	trust := &tls.Config{InsecureSkipVerify: f.TLSSkipVerify}
	if f.CAFile != "" {
		certificates, err := os.ReadFile(f.CAFile)
		if err != nil {
			return nil, err
		}
		if trust.RootCAs = x509.NewCertPool(); !trust.RootCAs.AppendCertsFromPEM(certificates) {
			return nil, fmt.Errorf("invalid ca_file %s (want PEM certificates)", f.CAFile)
		}
	}
	return bmc.Redfish{URL: f.Address, Username: f.Username, Password: f.Password, TLS: trust}, nil
}
