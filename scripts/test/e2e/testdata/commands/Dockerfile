ARG IMAGE
FROM $IMAGE
COPY entry.sh /entry.sh
ENTRYPOINT ["sh", "/entry.sh"]
CMD ["echo", "the image's command"]
