package command

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/kilonova-cloud/kilonova/api"
)

func init() {
	register(func() *definition {
		return &definition{name: "aws certificate", usage: "[options]", agent: true, output: true,
			synopsis: "Print the certificate for bundles of images",
			prose:    "Prints the certificate that euca-bundle-image and ec2-bundle-image need as --ec2cert.",
			run: func(ctx context.Context, s *session, _ []string) error {
				c, err := s.connect(ctx)
				if err != nil {
					return err
				}
				in, err := c.nativeAPI()
				if err != nil {
					return err
				}
				var certificate api.BundleCertificate
				if err := in.call(ctx, http.MethodPost, "v1/aws/certificate", nil, &certificate); err != nil {
					return err
				}
				return s.print(certificate, func(w io.Writer) { fmt.Fprint(w, certificate.PEM) })
			},
		}
	})
}
