package command

import (
	"context"
	"fmt"
	"io"
)

func init() {
	register(func() *definition {
		return &definition{name: "aws certificate", usage: "[options]", agent: true, output: true,
			synopsis: "Print the certificate for bundles of images",
			prose:    "Prints the certificate that euca-bundle-image and ec2-bundle-image need as --ec2cert.",
			run: func(ctx context.Context, s *session, _ []string) error {
				client, err := s.native(ctx)
				if err != nil {
					return err
				}
				certificate, err := client.BundleCertificate(ctx)
				if err != nil {
					return err
				}
				return s.print(certificate, func(w io.Writer) { fmt.Fprint(w, certificate.PEM) })
			},
		}
	})
}
