package model

// Wake signals the goroutine that reads a buffered channel. It never blocks: if a signal is already pending, that one
// is enough.
func Wake(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
