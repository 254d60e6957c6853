package command

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/authority"
)

var issuedResource = newResource(resource{word: "ca", noun: "certificate", api: (*connection).nativeAPI,
	path: "v1/ca/certificates", many: "certificates", byName: unfiltered})

type issuedView struct {
	ID        string   `json:"id" column:"ID"`
	Name      string   `json:"name" column:"Name"`
	Usage     string   `json:"usage" column:"Usage"`
	UserID    string   `json:"user_id" column:"User ID"`
	NotAfter  timeText `json:"not_after" column:"Expires"`
	RevokedAt timeText `json:"revoked_at" column:"Revoked"`
}

// issued is a new certificate. It has a key if the command has made one.
type issued struct {
	api.IssuedCertificate
	Key string `json:"key,omitempty"`
}

func init() {
	r := issuedResource
	registerParent(groupUse, "ca", "Issue certificates with the project's CA",
		"Manages the project's own CA, which its VPN trusts. For the cluster's CA, see `kilonova tls`.")
	register(func() *definition {
		return listCommand[issuedView](r, "Lists the certificates that the CA has issued.")
	})
	register(issueCommand)
	register(func() *definition {
		return r.command(definition{name: "revoke", usage: "[options] ID|NAME...", min: 1, max: -1,
			synopsis: "Revoke certificates", prose: "Adds certificates to the CRL, for good. A name stands for all " +
				"certificates that have it."},
			func(ctx context.Context, q *request) error {
				q.destroys = true
				asked, err := q.withNamesakes(ctx, r, q.args)
				if err != nil {
					return err
				}
				return q.each(ctx, r, asked, func(item record) error {
					err := q.connection.native.RevokeCertificate(ctx, item.text("id"))
					if err == nil {
						q.notef("Revoked: %s.", r.label(item))
					}
					return err
				})
			})
	})
	printing := func(name, what string, part func(api.Authority) string) {
		register(func() *definition {
			return r.command(definition{name: name, output: true, synopsis: "Print " + what,
				prose: "Prints " + what + " in PEM form."}, func(ctx context.Context, q *request) error {
				a, err := q.connection.native.Authority(ctx)
				if err != nil {
					return err
				}
				return q.print(a, func(w io.Writer) { fmt.Fprint(w, part(a)) })
			})
		})
	}
	printing("root", "the CA's certificate", func(a api.Authority) string { return a.PEM })
	printing("crl", "the list of revoked certificates", func(a api.Authority) string { return a.CRL })
	register(func() *definition {
		return r.command(definition{name: "reset", synopsis: "Delete the CA",
			prose: "Deletes the CA with its key and its list of certificates. The next certificate makes a new CA. " +
				"There is no confirmation."},
			func(ctx context.Context, q *request) error {
				err := q.connection.native.DeleteAuthority(ctx)
				if err == nil {
					q.notef("Deleted: the project's CA.")
				}
				return err
			})
	})
}

// withNamesakes replaces each name that several items have by their ids. An id goes before a name.
func (q *request) withNamesakes(ctx context.Context, r *resource, asked []string) (out []string, err error) {
	all, err := r.list(ctx, q.in, nil, false)
	for _, word := range asked {
		var ids []string
		for _, item := range all {
			if strings.EqualFold(item.text(r.idKey), word) {
				ids = nil
				break
			}
			if item.text(r.nameKey) == word {
				ids = append(ids, item.text(r.idKey))
			}
		}
		out = append(out, pick(len(ids) > 1, ids, []string{word})...)
	}
	return out, err
}

func issueCommand() *definition {
	var req api.IssueRequest
	var file string
	return issuedResource.command(definition{name: "issue", usage: "[options] NAME", min: 1, max: 1, output: true,
		synopsis: "Issue a certificate",
		prose: "Makes a key on this machine, and prints it with its certificate in PEM form. NAME is the common " +
			"name, and of a server also its host name or address.",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&req.Usage, "usage", "client", "The `USAGE`: client, server, or signing for images")
			set.IntVar(&req.Days, "days", 365, "The `NUMBER` of days for which it is valid")
			holderFlag(set, &req.User)
			set.StringVar(&file, "csr", "", "Sign the request in `FILE` instead of making a key. - is standard input")
		},
		check: func() error { return usageIf(req.Days < 1, "invalid -days %d (want 1 or more)", req.Days) },
	}, func(ctx context.Context, q *request) error {
		if req.Name = q.args[0]; file != "" {
			text, err := q.readPublic(file, maxCertificateFile)
			if err != nil {
				return fmt.Errorf("%w (want a signing request)", err)
			}
			req.CSR = string(text)
		}
		c, err := q.issue(ctx, req)
		if err != nil {
			return err
		}
		q.notef("Issued: %s.", c.ID)
		return q.print(c, func(w io.Writer) { fmt.Fprint(w, c.PEM, c.Key) })
	})
}

func holderFlag(set *flag.FlagSet, user *string) {
	set.StringVar(user, "user", "", "The `USER` who holds the certificate; for managers. A client's certificate is "+
		"revoked when that user leaves the project. Default: you")
}

// issue gets a certificate, and makes its key unless req has a CSR.
func (q *request) issue(ctx context.Context, req api.IssueRequest) (c issued, err error) {
	if req.CSR == "" {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return c, err
		}
		der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
		if err != nil {
			return c, err
		}
		req.CSR = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
		c.Key = authority.KeyPEM(key)
	}
	c.IssuedCertificate, err = q.connection.native.IssueCertificate(ctx, req)
	return c, err
}
