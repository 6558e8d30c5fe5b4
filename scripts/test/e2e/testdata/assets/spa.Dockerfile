ARG BASE
FROM $BASE
ARG VERSION
COPY . /site
WORKDIR /site
RUN sed -i "s/VERSION/$VERSION/" index.html src/* && sh bundle.sh && cp spa.conf /etc/nginx/sites-enabled/default
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off;"]
