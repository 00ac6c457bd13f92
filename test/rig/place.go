package rig

// Place returns the addresses that the server at an index of the fabric will have, for an inventory
// that is written before the server is added.
func Place(index int) *Server { return new(Rig).server(serverState{Index: index}) }
