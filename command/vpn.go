package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/authority"
)

var vpnResource = &resource{word: "vpn", noun: "VPN", api: (*connection).nativeAPI}

func init() {
	r := vpnResource
	registerParent(groupUse, "vpn", "Reach a private network by OpenVPN", "Manages the project's OpenVPN server.")
	register(createVPNCommand)
	register(func() *definition {
		var user string
		return r.command(definition{name: "profile", usage: "[options] NAME", min: 1, max: 1,
			synopsis: "Print a profile for another client",
			flags:    func(set *flag.FlagSet) { holderFlag(set, &user) },
			prose: "Prints a profile for OpenVPN with a new key, and a certificate for a year. " +
				"`kilonova ca revoke NAME` ends it."}, func(ctx context.Context, q *request) error {
			v, err := q.connection.native.VPN(ctx)
			if err != nil {
				return err
			}
			return q.printProfile(ctx, v, api.IssueRequest{Name: q.args[0], User: user})
		})
	})
	register(func() *definition {
		return r.command(definition{name: "status", output: true, synopsis: "Show the VPN",
			prose: "Shows the VPN. It is pending or running while its instance builds or is active, and invalid if " +
				"one of its parts was deleted or its certificate revoked. Otherwise it is down, as with a stopped " +
				"instance."}, func(ctx context.Context, q *request) error {
			v, err := q.connection.native.VPN(ctx)
			if err != nil {
				return err
			}
			shown := struct {
				api.VPN
				Reason string `json:"reason"` // also if it is empty, for templates
			}{v, v.Reason}
			return q.print(shown, func(w io.Writer) {
				details(w, [][2]string{{"State", v.State}, {"Reason", v.Reason}, {"Address", v.Address},
					{"Port", strconv.Itoa(v.Port)}, {"Instance ID", v.InstanceID}, {"Network ID", v.NetworkID},
					{"Clients", v.Clients}})
			})
		})
	})
	register(func() *definition {
		return r.command(definition{name: "delete", synopsis: "Delete the VPN",
			prose: "Deletes the VPN with its instance and floating IP. The certificates of clients stay valid. " +
				"There is no confirmation."},
			func(ctx context.Context, q *request) error {
				err := q.connection.native.DeleteVPN(ctx)
				if err == nil {
					q.notef("Deleted: the project's VPN.")
				}
				return err
			})
	})
}

func createVPNCommand() *definition {
	var req api.VPNRequest
	var network string
	return vpnResource.command(definition{name: "create", usage: "[options] NAME", min: 1, max: 1,
		synopsis: "Start the VPN, and print a profile",
		prose: "Boots the operator's image for VPNs, forwards a port of a new floating IP to it, and prints the " +
			"profile of a client called NAME. OpenVPN keeps trying while the guest boots.",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&network, "network", "", "The `NETWORK` to reach. Default: the only one with a way out")
			set.StringVar(&req.Clients, "clients", "", "The `CIDR` of the clients' addresses. Default: 100.96.0.0/24")
			set.IntVar(&req.Port, "port", 1194, "The UDP `PORT` on the floating IP")
			set.StringVar(&req.KeyName, "key", "", "The `KEYPAIR` for logins to the instance")
		},
		check: func() error { return usageIf(req.Port < 1, "invalid -port %d (want 1 to 65535)", req.Port) },
	}, func(ctx context.Context, q *request) (err error) {
		if err := authority.CheckName(q.args[0]); err != nil {
			return err
		}
		if req.NetworkID, err = q.idOf(ctx, networkResource, network); err != nil {
			return err
		}
		v, err := q.connection.native.CreateVPN(ctx, req)
		if err != nil {
			if network == "" && strings.Contains(err.Error(), " networks of the project ") {
				return fmt.Errorf("%w; -network names the one to reach", err)
			}
			return err
		}
		q.notef("The VPN starts at %s, port %d, in the instance %s.", v.Address, v.Port, v.InstanceID)
		if err := q.printProfile(ctx, v, api.IssueRequest{Name: q.args[0]}); err != nil {
			return fmt.Errorf("%w; `kilonova vpn profile NAME` tries again", err)
		}
		return nil
	})
}

func (q *request) printProfile(ctx context.Context, v api.VPN, req api.IssueRequest) error {
	if v.State == "invalid" {
		return fmt.Errorf("the VPN is invalid: %s (want it deleted and created again)", pick(v.Address == "",
			"no port is forwarded to it", "its instance was deleted or its certificate revoked"))
	}
	root, err := q.connection.native.Authority(ctx)
	if err != nil {
		return err
	}
	c, err := q.issue(ctx, req)
	if err != nil {
		return err
	}
	return q.print(nil, func(w io.Writer) {
		fmt.Fprint(w, v.Profile(root.PEM, c.PEM, c.Key))
	})
}
