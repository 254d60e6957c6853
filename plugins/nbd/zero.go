package nbd

const (
	commandZero = 6
	// maxZero is the most bytes in one request to write zeros.
	maxZero = 1 << 30
)

// Zero makes a range read as zeros. The server may free its space.
func (c *Conn) Zero(offset, length int64) error {
	for end := offset + length; offset < end; offset += maxZero {
		if err := c.request(commandZero, offset, int(min(end-offset, maxZero)), nil); err != nil {
			return err
		}
	}
	return nil
}
