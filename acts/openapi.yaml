openapi: 3.1.0
info:
  title: SelfieLessActs
  version: "1"
  summary: People share photos of good deeds they see.
  description: |
    Requests and responses are JSON. All errors have the same format, with a message that names the field and says what was
    expected. A known path with an unsupported method gets 405, before the body is checked. Names are case-sensitive. A write
    is visible to the next request, whichever container serves it. The API allows cross-origin requests from any site (CORS).

    Any request can get 500 if the database or the photo storage is unavailable or the container has crashed. Any request can
    get 503 with Retry-After from the proxy, or from a container that is shutting down.

    The Content-Type of a request must be application/json, with any charset, or be omitted. The defaults of curl -d (a form)
    and fetch (plain text) are accepted too, and any other type gets 415. A body may be as large as the largest photo (10 MiB by
    default) in base64, where / may be escaped as \/, plus 64 KiB. A larger body gets 413, and one that arrives at less than
    4 KiB per second gets 408.
  license: {name: Apache License 2.0, identifier: Apache-2.0}
paths:
  /api/v1/users:
    get:
      summary: List all usernames
      responses:
        "200": {$ref: '#/components/responses/Names'}
        "204": {description: The list is empty}
        "503": {$ref: '#/components/responses/Later'}
    post:
      summary: Sign up
      description: With --accounts, a new name has at most 100 characters, and must differ from all others by more than case or spacing, and 503 can mean that too many passwords are being hashed.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/User'}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {$ref: '#/components/responses/Limited'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/users/{username}:
    parameters: [{name: username, in: path, required: true, schema: {type: string}}]
    delete:
      summary: Delete a user
      parameters:
        - {name: acts, in: query, description: "delete also deletes the user's acts, which are otherwise kept", schema: {type: string, enum: [delete]}}
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
        "501": {description: 'A separate users service cannot delete acts; nothing was deleted', content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  /api/v1/users/{username}/password:
    parameters: [{name: username, in: path, required: true, schema: {type: string}}]
    put:
      summary: Change your own password, and end your other sessions
      description: A wrong password counts as a failed sign-in.
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [password, newPassword], additionalProperties: false, properties: {password: {$ref: '#/components/schemas/User/properties/password'}, newPassword: {$ref: '#/components/schemas/User/properties/password'}}}}}}
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {description: Too many attempts; Retry-After says when to try again, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/categories:
    get:
      summary: List the categories and their numbers of acts
      parameters:
        - {name: order, in: query, description: "oldest lists them in the order of their creation, instead of by name", schema: {type: string, enum: [oldest]}}
      responses:
        "200": {description: A map from category name to number of acts, content: {application/json: {schema: {type: object, additionalProperties: {type: integer, format: int64}}}}}
        "204": {description: The list is empty}
        "503": {$ref: '#/components/responses/Later'}
    post:
      summary: Add a category
      description: The name can be any string except "." and "..", which browsers cannot use in a URL. With --accounts, the rules for new usernames apply too.
      requestBody: {required: true, content: {application/json: {schema: {type: array, minItems: 1, maxItems: 1, items: {type: string, minLength: 1, not: {enum: ['.', '..']}}}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {$ref: '#/components/responses/Limited'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/categories/{category}:
    parameters: [{$ref: '#/components/parameters/Category'}]
    delete:
      summary: Delete a category and its acts
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
  /api/v1/categories/{category}/acts:
    parameters: [{$ref: '#/components/parameters/Category'}]
    get:
      summary: List the acts of a category, newest first
      description: Acts are ordered by timestamp, and ties go to the latest upload. start and end are inclusive, and 1 is the newest act. The bounds (400) are checked before the number of acts (413).
      parameters:
        - {name: start, in: query, schema: {type: integer, format: int64, minimum: 1}}
        - {name: end, in: query, schema: {type: integer, format: int64, minimum: 1}}
        - {name: images, in: query, description: '0 omits imgB64; the photo is available at /api/v1/acts/{actId}/image', schema: {type: string, enum: ["0"]}}
      responses:
        "200": {description: At most 100 acts, content: {application/json: {schema: {type: array, maxItems: 100, items: {$ref: '#/components/schemas/ListedAct'}}}}}
        "204": {description: The category has no acts}
        "400": {$ref: '#/components/responses/Wrong'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/categories/{category}/acts/size:
    parameters: [{$ref: '#/components/parameters/Category'}]
    get:
      summary: Count the acts of a category
      responses:
        "200": {$ref: '#/components/responses/Number'}
        "400": {$ref: '#/components/responses/Wrong'}
  /api/v1/acts:
    post:
      summary: Share an act
      description: Also returns 503 if the users service is unavailable.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/Act'}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {$ref: '#/components/responses/Limited'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/acts/upvote:
    post:
      summary: Vote for an act
      requestBody: {required: true, content: {application/json: {schema: {type: array, minItems: 1, maxItems: 1, items: {type: integer, format: int64}}}}}
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {$ref: '#/components/responses/Limited'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/acts/count:
    get:
      summary: Count the acts of all categories
      responses:
        "200": {$ref: '#/components/responses/Number'}
  /api/v1/acts/{actId}:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    delete:
      summary: Delete an act and its photo
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
  /api/v1/acts/{actId}/image:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    get:
      summary: Get the photo of an act, or a thumbnail
      description: Clients must revalidate with If-None-Match on every use, because the ID may be reused for another act.
      parameters:
        - {name: w, in: query, description: 'Thumbnail width in pixels, after applying the EXIF orientation. It is rounded up to 64, 160, 320, 640, 1280 or 2048. A photo that is not wider than that, or that needs too much memory to scale, is served unchanged', schema: {type: integer, minimum: 16, maximum: 2048}}
      responses:
        "200": {description: 'The file. Anything but a JPEG, PNG, GIF or WebP is sent as an attachment', content: {image/*: {}, application/octet-stream: {}}}
        "206": {description: 'The requested range'}
        "304": {description: The photo matches If-None-Match}
        "400": {$ref: '#/components/responses/Wrong'}
        "403": {description: The file may contain a GPS position that cannot be removed, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "404": {description: There is no such act, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "412": {description: The photo does not match If-Match, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "416": {description: The range is past the end; Content-Range has the size, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "422": {description: The photo cannot be decoded for a thumbnail, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/sessions:
    get:
      summary: Get the user of the acts_session cookie, and whether accounts are enabled
      responses:
        "200": {description: 'username is absent if no user is signed in', content: {application/json: {schema: {type: object, required: [accounts], properties: {username: {type: string}, accounts: {type: boolean, description: 'Whether creating a category, posting, voting and deleting require the session of the owner (--accounts)'}, needsHttps: {type: boolean, description: 'Set if a password would be refused with 403, because this request came from the internet without HTTPS (--plain-http)'}}}}}}
        "503": {$ref: '#/components/responses/Later'}
    post:
      summary: Sign in
      description: Sets a session cookie that is valid for 30 days. Signing up sets one too.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/User'}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "403": {$ref: '#/components/responses/Others'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {description: Too many failed attempts for this name or address; Retry-After says when to try again, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "501": {description: The users service does not support sessions, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "503": {$ref: '#/components/responses/Later'}
    delete:
      summary: Sign out
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/users/-/sessions:
    description: The same as /api/v1/sessions, for an acts service that uses a separate users service.
    get:
      summary: Get the signed-in user
      responses:
        "200": {description: The same as for /api/v1/sessions}
    post:
      summary: Sign in
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "403": {$ref: '#/components/responses/Others'}
    delete:
      summary: Sign out
      responses:
        "200": {$ref: '#/components/responses/Done'}
  /api/v1/feed:
    get:
      summary: List the acts of all categories, newest first, without photos
      description: Acts are ordered by timestamp, or by upload time if the timestamp was in the future. A page ends early if its texts exceed 1 MiB.
      parameters:
        - {name: category, in: query, schema: {type: string}}
        - {name: user, in: query, schema: {type: string}}
        - {name: before, in: query, description: The value of next from the previous page, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 100, default: 20}}
      responses:
        "200": {description: One page; next is absent on the last page, content: {application/json: {schema: {type: object, required: [acts], properties: {acts: {type: array, items: {$ref: '#/components/schemas/RecentAct'}}, next: {type: string}}}}}}
        "400": {$ref: '#/components/responses/Wrong'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/feed/{actId}:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    get:
      summary: Get one act without its photo
      responses:
        "200": {description: The act, content: {application/json: {schema: {$ref: '#/components/schemas/RecentAct'}}}}
        "400": {$ref: '#/components/responses/Wrong'}
        "404": {$ref: '#/components/responses/NoAct'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/feed/{actId}/caption:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    put:
      summary: Change the caption of your own act
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [caption], additionalProperties: false, properties: {caption: {type: string}}}}}}
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
        "404": {$ref: '#/components/responses/NoAct'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {$ref: '#/components/responses/Limited'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/feed/{actId}/vote:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    put:
      summary: Vote for an act; repeating the request has no effect
      responses:
        "200": {$ref: '#/components/responses/Votes'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "404": {$ref: '#/components/responses/NoAct'}
        "429": {$ref: '#/components/responses/Limited'}
    delete:
      summary: Withdraw your vote
      responses:
        "200": {$ref: '#/components/responses/Votes'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "404": {$ref: '#/components/responses/NoAct'}
        "429": {$ref: '#/components/responses/Limited'}
  /api/v1/_health:
    get:
      summary: Check that this container can read and write its database and has disk space for photos; responds within 500 ms
      responses:
        "200": {description: Healthy; the body is empty}
        "500": {description: Unhealthy, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  /api/v1/_live:
    get:
      summary: Check like _health, but without PostgreSQL, so that a container is not replaced during a failover
      responses:
        "200": {description: Alive; the body is empty}
        "500": {description: Unhealthy, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  /api/v1/_ready:
    get:
      summary: Report whether PostgreSQL accepted a write at the last check, and start the next check
      responses:
        "200": {description: Ready; the body is empty}
        "503": {description: The database is unavailable, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  /api/v1/_crash:
    post:
      summary: Make this container respond with 500 to every request until it is replaced
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "403": {description: Accounts are enabled, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  /api/v1/_count:
    get:
      summary: Count the requests to all containers of this service, including failed ones, except for _health, _live, _ready, _crash and _count
      responses:
        "200": {$ref: '#/components/responses/Number'}
    delete:
      summary: Reset the request count to 0
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "403": {description: Accounts are enabled, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  /api/openapi.yaml:
    get:
      summary: Get this document
      responses:
        "200": {description: The OpenAPI document, content: {application/yaml: {}}}
components:
  parameters:
    Category: {name: category, in: path, required: true, schema: {type: string, minLength: 1}}
    ActId: {name: actId, in: path, required: true, schema: {type: integer, format: int64}}
  responses:
    Done: {description: Done, content: {application/json: {schema: {type: object, maxProperties: 0}}}}
    Names: {description: An array of names, content: {application/json: {schema: {type: array, items: {type: string}}}}}
    Number: {description: An array of one number, content: {application/json: {schema: {type: array, minItems: 1, maxItems: 1, items: {type: integer, format: int64}}}}}
    Wrong: {description: Invalid request; the message names the field and what was expected, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    TooMuch: {description: The request exceeds the limit that the message names, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    SignIn: {description: 'The request requires a signed-in user', content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    Others: {description: The resource belongs to another user; or the username or password is incorrect, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    NoAct: {description: There is no such act, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    Votes: {description: The current number of votes, content: {application/json: {schema: {type: object, required: [upvotes], properties: {upvotes: {type: integer, format: int64, minimum: 0}}}}}}
    Slow: {description: The body arrived too slowly, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    NoJSON: {description: The Content-Type is not supported, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    Limited: {description: 'With --accounts, too many such writes by this user or from this address; Retry-After says when to try again', content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    Later: {description: Temporarily unavailable; Retry-After says when to try again, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  schemas:
    User:
      type: object
      required: [username, password]
      properties:
        username: {type: string, minLength: 1, not: {enum: ['.', '..']}}
        password: {type: string, pattern: '^[0-9a-fA-F]{40}$', description: The SHA-1 of the password}
    Act:
      type: object
      description: An upload has no other fields.
      required: [actId, username, timestamp, caption, categoryName, imgB64]
      properties:
        actId: {type: integer, format: int64, minimum: 0, description: Unique across all categories}
        username: {type: string, description: An existing user}
        timestamp: {type: string, pattern: '^\d\d-\d\d-\d{4}:\d\d-\d\d-\d\d$', description: 'DD-MM-YYYY:SS-MM-HH, seconds first'}
        caption: {type: string}
        categoryName: {type: string, description: An existing category}
        imgB64: {type: string, contentEncoding: base64, description: 'Strict standard base64 without a data: prefix; by default at most 10 MiB decoded. A JPEG, PNG, GIF or WebP may have at most 67,108,864 pixels (8192 by 8192). Other files are accepted too, unless the service runs with --strict-images'}
    ListedAct:
      type: object
      required: [actId, username, timestamp, caption, categoryName, upvotes]
      additionalProperties: false
      properties:
        actId: {$ref: '#/components/schemas/Act/properties/actId'}
        username: {type: string, description: The user who shared it; may have been deleted since}
        timestamp: {$ref: '#/components/schemas/Act/properties/timestamp'}
        caption: {type: string}
        categoryName: {type: string}
        imgB64: {type: string, contentEncoding: base64, description: 'The photo without private metadata, such as its location. Absent with images=0'}
        imgWithheld: {type: string, description: 'Why imgB64 is empty. Only present if the file may contain a GPS position that cannot be removed'}
        upvotes: {type: integer, format: int64, minimum: 0}
    RecentAct:
      type: object
      required: [actId, username, timestamp, caption, categoryName, upvotes, voted, mine]
      properties:
        actId: {$ref: '#/components/schemas/Act/properties/actId'}
        username: {type: string, description: The user who shared it; may have been deleted since}
        timestamp: {$ref: '#/components/schemas/Act/properties/timestamp'}
        caption: {type: string}
        categoryName: {type: string}
        upvotes: {type: integer, format: int64, minimum: 0}
        voted: {type: boolean, description: Whether the signed-in user has voted for it}
        mine: {type: boolean, description: Whether it belongs to the signed-in user}
    Error:
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [code, message]
          properties: {code: {type: integer}, message: {type: string}}
