FROM scratch
COPY journal edition /
CMD ["/journal", "serve"]
