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
	trust, err := trusting(f.CAFile)
	if err != nil {
		return nil, err
	}
	trust.InsecureSkipVerify = f.TLSSkipVerify
	return bmc.Redfish{URL: f.Address, Username: f.Username, Password: f.Password, TLS: trust}, nil
}

// trusting returns a configuration that trusts the certificates in a file, or the system's for "".
func trusting(caFile string) (*tls.Config, error) {
	if caFile == "" {
		return &tls.Config{}, nil
	}
	certificates, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(certificates) {
		return nil, fmt.Errorf("invalid ca_file %s (want PEM certificates)", caFile)
	}
	return &tls.Config{RootCAs: pool}, nil
}
