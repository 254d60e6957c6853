package agent

import (
	"context"
	"io"
	"net/http"
)

// laterLink implements image.Regions for the engine of imports, which is made before the link to other regions.
type laterLink struct{ agent *agent }

func (l laterLink) Transport(region string) http.RoundTripper { return l.agent.link.Transport(region) }

func (l laterLink) OpenBlob(ctx context.Context, region, sha512 string, offset int64) (io.ReadCloser, error) {
	return l.agent.link.OpenBlob(ctx, region, sha512, offset)
}

// openImageData returns the data of an image for another region.
func (a *agent) openImageData(ctx context.Context, sha512 string, offset int64) (io.ReadCloser, error) {
	return a.images.Stores.OpenByHash(ctx, a.server, sha512, offset)
}
