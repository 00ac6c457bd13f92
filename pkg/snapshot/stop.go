package snapshot

import "io"

// stopFunc returns an error once work should stop, as Context.Err does. Packing gigabytes takes
// minutes, and an agent that is restarting must not wait for that.
type stopFunc func() error

type ioFunc func([]byte) (int, error)

func (f ioFunc) Read(p []byte) (int, error)  { return f(p) }
func (f ioFunc) Write(p []byte) (int, error) { return f(p) }

func (stopped stopFunc) reader(r io.Reader) io.Reader { return stopped.guard(r.Read) }
func (stopped stopFunc) writer(w io.Writer) io.Writer { return stopped.guard(w.Write) }

func (stopped stopFunc) guard(do ioFunc) ioFunc {
	return func(p []byte) (int, error) {
		if err := stopped(); err != nil {
			return 0, err
		}
		return do(p)
	}
}
