FROM scratch
COPY peer /
ENTRYPOINT ["/peer"]
