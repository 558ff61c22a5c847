package compile

// Rows counts the rows in all tables of a compiler.
func Rows(c Compiler) int { return c.(*compiler).stages.Graph.Rows() }
