"""Calls each address in TARGETS, with its release in the query, and prints whether it could connect."""
import http.client
import os
import time

while True:
    for target in os.environ["TARGETS"].split():
        connection = http.client.HTTPConnection(target, timeout=10)
        outcome = "blocked"
        try:
            connection.connect()
            outcome = "reached"
            connection.request("GET", "/health?" + os.environ["RELEASE"], headers={"Host": "shop.example.com"})
            detail = connection.getresponse().status
        except (OSError, http.client.HTTPException) as error:
            detail = error
        connection.close()
        print(f"{outcome} {target}: {detail}")
    print("end of round")
    time.sleep(2)
