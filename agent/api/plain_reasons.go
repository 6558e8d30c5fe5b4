package api

import (
	"reflect"
	"regexp"

	"orch/fsm"
)

// reasonFieldRE matches the names of the fields that may quote a container. Others, such as the
// values of a spec and the text of a crash log, must stay as they are.
var reasonFieldRE = regexp.MustCompile(`(Reason|Error|Failure|Message|Why|How|Meaning|Waiting|Blocked|Pending|Warnings?|Notes?)$`)

// cleanReasons turns the reasons in a decoded response into plain text. The client does this because
// older nodes store and return them with their escape sequences.
func cleanReasons(response any) { cleanValue(reflect.ValueOf(response), "") }

func cleanValue(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Pointer:
		cleanValue(v.Elem(), field)
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			cleanValue(v.Index(i), field)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || f.Anonymous {
				cleanValue(v.Field(i), f.Name)
			}
		}
	case reflect.String:
		if plain := fsm.PlainText(v.String()); plain != v.String() && v.CanSet() && reasonFieldRE.MatchString(field) {
			v.SetString(plain)
		}
	}
}
