for address in "message_queue 22" "message_queue 80" "message_queue 5672" "broker 15672" "${PROJECT}_rabbit 5672" \
	"search.internal 443" "es 9300" "es.example.test 9300"; do
	echo "$address: $(nc -w 5 $address </dev/null)" | grep ': .'
done
printf 'GET /from-image HTTP/1.0\r\n\r\n' | nc -w 5 self 7000 | grep 'part of the image'
nc -w 5 es 9301 </dev/null 2>/dev/null | wc -c
