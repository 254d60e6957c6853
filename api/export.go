package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
)

// ExportRequest asks for the disks of an instance.
type ExportRequest struct {
	InstanceID string `json:"instance_id"`
	// DryRun opens nothing. The answer has the status planned, and a manifest with the disks as the records have them.
	DryRun bool `json:"dry_run,omitempty"`
}

// Export is an opening of an instance's disks, as of one moment.
type Export struct {
	ID         string `json:"id"` // also that of its operation
	InstanceID string `json:"instance_id"`
	// Status is opening, open, finished or failed.
	Status string `json:"status"`
	Error  string `json:"error"`
	// Session is set while the export is open. Another value means that the disks are of another moment.
	Session string `json:"session"`
	// Manifest comes with Session. It is in the format of backups, without chunks, user data and TPM state.
	Manifest json.RawMessage `json:"manifest,omitempty"`
}

// ExportEnd ends an export.
type ExportEnd struct {
	Session string `json:"session"`
}

func exportPath(id string) string { return "/v1/exports/" + url.PathEscape(id) }

// BeginExport makes the host of an instance open its disks.
func (c *Client) BeginExport(ctx context.Context, req ExportRequest) (e Export, err error) {
	err = c.exchange(ctx, http.MethodPost, "/v1/exports", nil, req, &e)
	return e, err
}

// Export returns an export. With its session the call also keeps that open, as each request about chunks does.
func (c *Client) Export(ctx context.Context, id, session string) (e Export, err error) {
	err = c.get(ctx, exportPath(id), sessionQuery(session), &e)
	return e, err
}

// ExportChunks returns a page of the chunks that a disk of an export has, from an index on.
func (c *Client) ExportChunks(ctx context.Context, id, session string, disk int, from int64) (ChunkPage, error) {
	return c.chunks(ctx, exportPath(id), session, disk, from)
}

// ReadChunk returns a chunk of an export. The caller compares its sum.
func (c *Client) ReadChunk(ctx context.Context, id, session string, disk int, index int64) ([]byte, error) {
	response, err := c.do(ctx, http.MethodGet, chunkPath(exportPath(id), disk, index), sessionQuery(session), nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	return io.ReadAll(io.LimitReader(response.Body, ChunkSize))
}

// FinishExport closes the disks. Only its success confirms that all chunks were of one moment.
func (c *Client) FinishExport(ctx context.Context, id, session string) error {
	return c.Call(ctx, http.MethodPost, exportPath(id)+"/finish", ExportEnd{Session: session}, nil)
}
