openapi: 3.1.0
info:
  title: SelfieLessActs
  version: "1"
  summary: People share photos of good deeds they see.
  description: |
    JSON in, JSON out. Errors have one shape, and a message that names the field and what would be right. A known path with
    another method is 405, before any look at the body. Names are case-sensitive. What one request has written the next one reads,
    whichever container answers it. Any answer can be 500, where the database or the photos can not be used or the container has
    crashed, and 503 with Retry-After from the proxy before it or a container that ends. The Content-Type of a request is application/json, with any charset
    suffix, or left out (or what curl -d and fetch say unasked: a form, plain text); another one is 415. A body is at most the largest
    photo (10 MiB where the service was told nothing else) in base64, in which / may be written as \/, and 64 KiB, else 413; one that
    comes at less than 4 KiB a second is 408. Pages of any host may use the API (CORS).
  license: {name: Apache License 2.0, identifier: Apache-2.0}
paths:
  /api/v1/users:
    get:
      summary: The names of all users
      responses:
        "200": {$ref: '#/components/responses/Names'}
        "204": {description: There is none}
        "503": {$ref: '#/components/responses/Later'}
    post:
      summary: Sign up
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/User'}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/users/{username}:
    parameters: [{name: username, in: path, required: true, schema: {type: string}}]
    delete:
      summary: Remove a user; the acts stay
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
  /api/v1/categories:
    get:
      summary: Each category with its number of acts
      responses:
        "200": {description: Name and number, content: {application/json: {schema: {type: object, additionalProperties: {type: integer, format: int64}}}}}
        "204": {description: There is none}
        "503": {$ref: '#/components/responses/Later'}
    post:
      summary: Add a category
      description: Any text but "." and "..", which a browser can not address.
      requestBody: {required: true, content: {application/json: {schema: {type: array, minItems: 1, maxItems: 1, items: {type: string, minLength: 1, not: {enum: ['.', '..']}}}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/categories/{category}:
    parameters: [{$ref: '#/components/parameters/Category'}]
    delete:
      summary: Remove a category and its acts
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
  /api/v1/categories/{category}/acts:
    parameters: [{$ref: '#/components/parameters/Category'}]
    get:
      summary: The acts of a category, newest first
      description: Ordered by timestamp; of equal ones the latest inserted first. Both ends of start and end are inclusive, 1 is the newest; out of bounds is found before too many.
      parameters:
        - {name: start, in: query, schema: {type: integer, format: int64, minimum: 1}}
        - {name: end, in: query, schema: {type: integer, format: int64, minimum: 1}}
        - {name: images, in: query, description: '0 leaves imgB64 out; the photo is at /api/v1/acts/{actId}/image', schema: {type: string, enum: ["0"]}}
      responses:
        "200": {description: At most 100 acts, content: {application/json: {schema: {type: array, maxItems: 100, items: {$ref: '#/components/schemas/ListedAct'}}}}}
        "204": {description: The category has none}
        "400": {$ref: '#/components/responses/Wrong'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/categories/{category}/acts/size:
    parameters: [{$ref: '#/components/parameters/Category'}]
    get:
      summary: The number of acts of a category
      responses:
        "200": {$ref: '#/components/responses/Number'}
        "400": {$ref: '#/components/responses/Wrong'}
  /api/v1/acts:
    post:
      summary: Share an act
      description: 503 also where the users service does not answer.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/Act'}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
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
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/acts/count:
    get:
      summary: The number of acts of all categories
      responses:
        "200": {$ref: '#/components/responses/Number'}
  /api/v1/acts/{actId}:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    delete:
      summary: Remove an act and its photo
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "403": {$ref: '#/components/responses/Others'}
  /api/v1/acts/{actId}/image:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    get:
      summary: The photo of an act, whole or smaller
      description: To be asked for again each time, with If-None-Match. Another act may have the number by then.
      parameters:
        - {name: w, in: query, description: 'Width in pixels, of the photo as its camera was held: it becomes 64, 160, 320, 640, 1280 or 2048, the first that is no less. A photo that is no wider than that, or for which there is no memory, stays as it is', schema: {type: integer, minimum: 16, maximum: 2048}}
      responses:
        "200": {description: The bytes; what is no JPEG PNG GIF or WebP is an attachment, content: {image/*: {}, application/octet-stream: {}}}
        "206": {description: 'A part of them, as Range asks'}
        "304": {description: It is what If-None-Match names}
        "400": {$ref: '#/components/responses/Wrong'}
        "403": {description: The file may contain a GPS position that cannot be removed, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "404": {description: There is no such act, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "412": {description: It is not what If-Match names, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "416": {description: Range is beyond its end; Content-Range says where that is, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "422": {description: It can not be decoded to be made smaller, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/sessions:
    get:
      summary: Who is signed in by the cookie acts_session, and whether what belongs to users needs that
      responses:
        "200": {description: 'username is not there for nobody', content: {application/json: {schema: {type: object, required: [accounts], properties: {username: {type: string}, accounts: {type: boolean, description: 'creating a category, posting as a user, voting and deleting need the session of the owner (--accounts)'}}}}}}
        "503": {$ref: '#/components/responses/Later'}
    post:
      summary: Sign in
      description: The cookie that comes back lasts 30 days. Signing up sets one too.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/User'}}}}
      responses:
        "201": {$ref: '#/components/responses/Done'}
        "400": {$ref: '#/components/responses/Wrong'}
        "403": {$ref: '#/components/responses/Others'}
        "408": {$ref: '#/components/responses/Slow'}
        "413": {$ref: '#/components/responses/TooMuch'}
        "415": {$ref: '#/components/responses/NoJSON'}
        "429": {description: Too many have failed for this name or address; Retry-After says when to try again, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "501": {description: The users service of this place has no sessions, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
        "503": {$ref: '#/components/responses/Later'}
    delete:
      summary: Sign out
      responses:
        "200": {$ref: '#/components/responses/Done'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/users/-/sessions:
    description: The same as /api/v1/sessions, for an acts service whose users are elsewhere.
    get:
      summary: Who is signed in
      responses:
        "200": {description: As there}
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
      summary: Acts of all categories, newest first, without their photos
      description: Ordered by timestamp or, where that was ahead when the act came, by when it came. A page ends early where its texts are more than 1 MiB.
      parameters:
        - {name: category, in: query, schema: {type: string}}
        - {name: user, in: query, schema: {type: string}}
        - {name: before, in: query, description: next of the page before, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 100, default: 20}}
      responses:
        "200": {description: next is not there at the end, content: {application/json: {schema: {type: object, required: [acts], properties: {acts: {type: array, items: {$ref: '#/components/schemas/RecentAct'}}, next: {type: string}}}}}}
        "400": {$ref: '#/components/responses/Wrong'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/feed/{actId}:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    get:
      summary: One act without its photo
      responses:
        "200": {description: It, content: {application/json: {schema: {$ref: '#/components/schemas/RecentAct'}}}}
        "400": {$ref: '#/components/responses/Wrong'}
        "404": {$ref: '#/components/responses/NoAct'}
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/feed/{actId}/caption:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    put:
      summary: Change the caption of one's own act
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
        "503": {$ref: '#/components/responses/Later'}
  /api/v1/feed/{actId}/vote:
    parameters: [{$ref: '#/components/parameters/ActId'}]
    put:
      summary: Vote for an act, once however often it is sent
      responses:
        "200": {$ref: '#/components/responses/Votes'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "404": {$ref: '#/components/responses/NoAct'}
    delete:
      summary: Take one's vote back
      responses:
        "200": {$ref: '#/components/responses/Votes'}
        "400": {$ref: '#/components/responses/Wrong'}
        "401": {$ref: '#/components/responses/SignIn'}
        "404": {$ref: '#/components/responses/NoAct'}
  /api/v1/_health:
    get:
      summary: Whether this container can read and write its database and has room for photos now; at most 500 ms
      responses:
        "200": {description: It can; there is no body}
        "500": {description: It can not, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
  /api/v1/_crash:
    post:
      summary: From now on this container answers 500 to everything, until it is replaced
      responses:
        "200": {$ref: '#/components/responses/Done'}
  /api/v1/_count:
    get:
      summary: Requests to this service so far, failed ones included, over all containers, but for _health, _crash and _count
      responses:
        "200": {$ref: '#/components/responses/Number'}
    delete:
      summary: Begin at 0
      responses:
        "200": {$ref: '#/components/responses/Done'}
  /api/openapi.yaml:
    get:
      summary: This document
      responses:
        "200": {description: It, content: {application/yaml: {}}}
components:
  parameters:
    Category: {name: category, in: path, required: true, schema: {type: string, minLength: 1}}
    ActId: {name: actId, in: path, required: true, schema: {type: integer, format: int64}}
  responses:
    Done: {description: Done, content: {application/json: {schema: {type: object, maxProperties: 0}}}}
    Names: {description: An array of names, content: {application/json: {schema: {type: array, items: {type: string}}}}}
    Number: {description: An array of one number, content: {application/json: {schema: {type: array, minItems: 1, maxItems: 1, items: {type: integer, format: int64}}}}}
    Wrong: {description: The message says which field and what would be right, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    TooMuch: {description: More than the limit that the message names, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    SignIn: {description: 'Nobody is signed in, and it needs that', content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    Others: {description: It is not of who is signed in; or name and password do not belong together, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    NoAct: {description: There is no such act, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    Votes: {description: How many it has now, content: {application/json: {schema: {type: object, required: [upvotes], properties: {upvotes: {type: integer, format: int64, minimum: 0}}}}}}
    Slow: {description: The body came too slowly, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    NoJSON: {description: Content-Type is neither application/json nor left out, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
    Later: {description: Not now; Retry-After says when, content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}}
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
        actId: {type: integer, format: int64, minimum: 0, description: Unique over all categories}
        username: {type: string, description: A user that exists}
        timestamp: {type: string, pattern: '^\d\d-\d\d-\d{4}:\d\d-\d\d-\d\d$', description: 'DD-MM-YYYY:SS-MM-HH, seconds first'}
        caption: {type: string}
        categoryName: {type: string, description: A category that exists}
        imgB64: {type: string, contentEncoding: base64, description: 'Strict standard base64 without a data: prefix; at most 10 MiB decoded, where the service was told nothing else, and at most 67,108,864 pixels (8192 by 8192) where it is a JPEG, PNG, GIF or WebP. What is none of them is taken too, unless the service was told to refuse it (--strict-images)'}
    ListedAct:
      type: object
      required: [actId, username, timestamp, caption, categoryName, upvotes]
      additionalProperties: false
      properties:
        actId: {$ref: '#/components/schemas/Act/properties/actId'}
        username: {type: string, description: Who shared it; may be gone since}
        timestamp: {$ref: '#/components/schemas/Act/properties/timestamp'}
        caption: {type: string}
        categoryName: {type: string}
        imgB64: {type: string, contentEncoding: base64, description: 'The photo without what it says beside its picture, such as where it was taken. Not there with images=0'}
        imgWithheld: {type: string, description: 'Why imgB64 is empty. Only present if the file may contain a GPS position that cannot be removed'}
        upvotes: {type: integer, format: int64, minimum: 0}
    RecentAct:
      type: object
      required: [actId, username, timestamp, caption, categoryName, upvotes, voted, mine]
      properties:
        actId: {$ref: '#/components/schemas/Act/properties/actId'}
        username: {type: string, description: Who shared it; may be gone since}
        timestamp: {$ref: '#/components/schemas/Act/properties/timestamp'}
        caption: {type: string}
        categoryName: {type: string}
        upvotes: {type: integer, format: int64, minimum: 0}
        voted: {type: boolean, description: by who is signed in}
        mine: {type: boolean, description: it is of who is signed in}
    Error:
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [code, message]
          properties: {code: {type: integer}, message: {type: string}}
