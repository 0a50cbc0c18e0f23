package cli

import "time"

// syncInterval is the time between the syncs of a file that is being written.
const syncInterval = 50 * time.Millisecond

// syncWhile calls write, and calls sync every syncInterval until write returns. It returns the error
// of write, or else the first error of sync: Linux reports a failed write to one sync only.
//
// One sync of a large file would delay all other syncs on its disk, and with them the writes of a
// node on the same machine.
func syncWhile(write, sync func() error) error {
	written, synced := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			select {
			case <-written:
				synced <- nil
				return
			case <-time.After(syncInterval):
				err = sync()
			}
		}
		synced <- err
	}()
	err := write()
	close(written)
	if syncErr := <-synced; err == nil {
		return syncErr
	}
	return err
}
