package command

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
)

var certificateResource = newResource(resource{word: "certificate", noun: "certificate",
	api: (*connection).nativeAPI, path: "v1/certificates", many: "certificates", byName: unfiltered})

type certificateView struct {
	ID          string `json:"id" column:"ID"`
	Name        string `json:"name" column:"Name"`
	Subject     string `json:"subject" column:"Subject"`
	Issuer      string `json:"issuer"`
	NotBefore   string `json:"not_before"`
	NotAfter    string `json:"not_after" column:"Expires"`
	Fingerprint string `json:"fingerprint"`
}

// maxCertificateFile leaves room for the description that openssl writes before a certificate.
const maxCertificateFile = 64 << 10

func init() {
	r := certificateResource
	registerParent(groupUse, "certificate", "Manage the certificates that verify images",
		"Manages the X.509 certificates with which the project verifies the signatures of images.")
	register(func() *definition { return listCommand[certificateView](r, "Lists the certificates of the project.") })
	register(func() *definition { return statusCommand[certificateView](r) })
	register(func() *definition {
		return deleteCommand(r, "Deletes certificates. Instances keep running, but the images that need a "+
			"certificate cannot be used without it.", nil)
	})
	register(func() *definition {
		var id string
		return createCommand[certificateView](r, definition{usage: "[options] NAME FILE", min: 2, max: 2,
			prose: "Stores the certificate in FILE, in PEM or DER form. - is standard input.",
			flags: func(set *flag.FlagSet) {
				set.StringVar(&id, "id", "", "The `UUID` that signed images name. Default: a new one")
			},
		}, func(_ context.Context, q *request) (object, error) {
			text, err := q.readPublic(q.args[1], maxCertificateFile)
			if err != nil {
				return nil, fmt.Errorf("%w (want a certificate)", err)
			}
			if _, err := x509.ParseCertificate(text); err == nil {
				text = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: text})
			}
			return object{"id": id, "pem": string(bytes.TrimSpace(text))}, nil
		})
	})
}

// trusting adds the ids of trusted certificates to the request for an instance.
type trusting struct {
	servers.CreateOptsBuilder
	ids []string
}

func (t trusting) ToServerCreateMap() (map[string]any, error) {
	body, err := t.CreateOptsBuilder.ToServerCreateMap()
	if err == nil && len(t.ids) > 0 {
		body["server"].(map[string]any)["trusted_image_certificates"] = t.ids
	}
	return body, err
}
