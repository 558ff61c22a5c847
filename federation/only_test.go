package federation_test

import (
	"reflect"
	"testing"

	"github.com/chancery-dev/chancery/federation"
)

// TestACopySharesNoMap guards checkpoints, from whose decisions several goroutines fold on at once.
func TestACopySharesNoMap(t *testing.T) {
	s := federation.NewState()
	for field, value := range reflect.ValueOf(s).Elem().Fields() {
		if value.Kind() != reflect.Map {
			continue
		}
		value.Set(reflect.MakeMap(field.Type))
		if reflect.ValueOf(*s.Only("")).FieldByIndex(field.Index).Pointer() == value.Pointer() {
			t.Errorf("the copy shares %s", field.Name)
		}
	}
}
